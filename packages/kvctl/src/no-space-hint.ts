/** The commands that make a full store writable again. */
import { platform } from 'node:os';
import { flagName } from '@quorate/base';
import { type Globals, globalFlags, variableOf } from './globals.ts';
import type { Io } from './io.ts';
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

/** Returns the hint for a full store. Its commands address `target`, and look up the revision if it is unknown. */
export function noSpaceHint(target: Partial<Globals>, env: Io['env'] = {}, revision?: number): ByteString {
  const kvctl = commandOf(target, env);
  const remedy = target.dataDir
    ? 'tuning.quotaBackendBytes.'
    : '--quota-backend-bytes on the members.\nTo compact automatically, start kvd with --auto-compaction-on-nospace.';
  const lookup =
    revision === undefined ? `  ${kvctl} get anything -w json              # note "revision" in the header\n` : '';
  return `Hint: the store has reached its quota. To discard its history and resume writes, run:
${lookup}  ${kvctl} compaction ${revision ?? '<revision>'} --physical
  ${defragmentStep(kvctl, target)}
  ${kvctl} alarm disarm
If it is still full, delete keys and repeat, or raise ${remedy}
`;
}

/** A member on Windows can be defragmented only while it is stopped. One behind an endpoint may run elsewhere. */
function defragmentStep(kvctl: ByteString, { dataDir }: Partial<Globals>): ByteString {
  const online = `${kvctl} ${dataDir ? 'defrag' : 'defrag --cluster'}`;
  if (platform() !== 'win32') return online;
  return dataDir
    ? `kvctl defrag --data-dir "${dataDir}"    # while the application is stopped; then restart it`
    : `${online}    # for a member on Windows, stop it and run: kvctl defrag --data-dir <directory>`;
}

/** A flag is rejected if its variable is set, and the variable may have been set for only one command. */
function commandOf(target: Partial<Globals>, env: Io['env']): ByteString {
  const variables: ByteString[] = [];
  const flags: ByteString[] = [];
  for (const field of fields.filter((one) => target[one] !== undefined)) {
    const value = String(target[field]);
    const variable = variableOf(field);
    if (env[variable] !== undefined) {
      // The variable of the user may contain the password.
      if (field !== 'user') variables.push(`${variable}=${shellWord(value)}`);
    } else if (value !== String(globalFlags[field].default))
      flags.push(`--${flagName(field)}=${shellWord(field === 'user' ? value.replace(/:.*/s, '') : value)}`);
  }
  return [...variables, 'kvctl', ...flags].join(' ');
}

function shellWord(text: ByteString): ByteString {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
