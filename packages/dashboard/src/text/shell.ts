/** Builds commands that are safe to paste into a shell, whatever bytes a key or a name contains. */
import type { ByteString } from './bytes.ts';
import { piecesOfBytes, plain } from './visible.ts';

/** Appends quoted positional arguments to a trusted command. */
export function commandLine(command: string, ...args: readonly ByteString[]): string {
  // A shell would cut the argument short, and the command would affect other keys.
  if (args.some((arg) => arg.includes('\0'))) return '# a shell cannot pass an argument that contains a NUL byte';
  const separator = args.some((arg) => arg.startsWith('-')) ? ['--'] : [];
  return [command, ...separator, ...args.map(shellQuote)].join(' ');
}

/** Quotes one argument. Invisible and binary data use the `$'…'` syntax of bash and zsh. */
export function shellQuote(bytes: ByteString): string {
  if (/^[\w./:@-]+$/.test(bytes)) return bytes;
  if (piecesOfBytes(bytes, true).every(({ mark }) => mark === undefined))
    return `'${plain(bytes).replaceAll("'", "'\\''")}'`;
  return `$'${bytes.replaceAll(/[^\w ./:@-]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`)}'`;
}
