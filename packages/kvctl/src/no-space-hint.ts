/** The commands that make a full store writable again. */
import { flagName } from '@quorate/base';
import { type Globals, globalFlags } from './globals.ts';
import type { ByteString } from './text/bytes.ts';

/** The flags that select a store and connect to it. Passwords and tokens are never printed. */
const fields = [
  'endpoints',
  'dataDir',
  'discoverySrv',
  'discoverySrvName',
  'insecureDiscovery',
  'insecureTransport',
  'insecureSkipTlsVerify',
  'cacert',
  'cert',
  'key',
  'user',
] as const;

/** Returns the hint for a full store. Its commands address `target`. */
export function noSpaceHint(target: Partial<Globals>): ByteString {
  const kvctl = ['kvctl', ...flagsOf(target)].join(' ');
  // With --data-dir, defrag would work offline, and the store is not etcd.
  const defrag = target.dataDir ? '' : `  ${kvctl} defrag --cluster                  # needed only on etcd\n`;
  return `Hint: the store has reached its quota. To discard its history and resume writes, run:
  ${kvctl} get anything -w json              # note "revision" in the header
  ${kvctl} compaction <revision> --physical
${defrag}  ${kvctl} alarm disarm
If it is still full, delete keys and repeat, or raise --quota-backend-bytes on the members.
To prevent this, start kvd with --auto-compaction-on-nospace.
`;
}

function flagsOf(target: Partial<Globals>): ByteString[] {
  return fields.flatMap((field) => {
    const fallback = String(globalFlags[field].default);
    const value = String(target[field] ?? fallback);
    if (value === fallback) return [];
    return `--${flagName(field)}=${shellWord(field === 'user' ? value.replace(/:.*/s, '') : value)}`;
  });
}

function shellWord(text: ByteString): ByteString {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
