/** Resolves `--user` and `--password`, prompting for a missing password. */
import { isUtf8 } from 'node:buffer';
import { Exit, ExitError } from './exit.ts';
import type { Terminal } from './io.ts';
import { type ByteString, toBytes, toText, trimSpace } from './text/bytes.ts';

/** A user name and password. Both are empty if no user is set. */
export interface Credentials {
  readonly user: ByteString;
  readonly password: ByteString;
}

/** Takes the password from `--password`, from `user:password` or from a prompt, in that order. */
export async function resolveCredentials(
  { user, password }: Credentials,
  terminal: Terminal,
  prompt = 'Password: ',
): Promise<Credentials> {
  if (user === '') return { user, password: '' };
  if (password !== '') return { user, password };
  return splitUser(user) ?? { user, password: await terminal.readSecret(prompt) };
}

/** Splits `user:password`. Returns undefined if there is no colon. */
export function splitUser(text: ByteString): Credentials | undefined {
  const colon = text.indexOf(':');
  return colon < 0 ? undefined : { user: text.slice(0, colon), password: text.slice(colon + 1) };
}

/** Prompts twice for a new password. Throws ExitError if it is unusable or the two differ. */
export async function promptNewPassword(name: ByteString, terminal: Terminal): Promise<string> {
  const typed = await terminal.readSecret(`Password of ${name}: `);
  const password = parseNewPassword(typed);
  const again = await terminal.readSecret(`Type password of ${name} again for confirmation: `);
  if (again !== typed) throw new ExitError(Exit.badArgs, 'given passwords are different');
  return password;
}

/** Returns the password unchanged, as text. Throws ExitError if it is blank, or if decoding would alter it. */
export function parseNewPassword(password: ByteString): string {
  if (trimSpace(password) === '') throw new ExitError(Exit.badArgs, 'empty password');
  // UTF-16 without a byte order mark is often valid UTF-8, but has NUL characters.
  if (!isUtf8(toBytes(password)) || password.includes('\0')) {
    throw new ExitError(Exit.badArgs, 'the password is not valid UTF-8 text; convert it to UTF-8');
  }
  return toText(password);
}
