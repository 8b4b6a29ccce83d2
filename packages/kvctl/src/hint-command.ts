/** Spells the commands in hints, so that they address the same store as the command that printed them. */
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

/**
 * Returns `kvctl` with the settings that select `target`. A flag is rejected if its variable is set,
 * and the variable may have been set for only one command.
 */
export function commandOf(target: Partial<Globals>, env: Io['env']): ByteString {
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
  return [...variables, programOf(env), ...flags].join(' ');
}

/** A kvctl that npx started is usually not on the user's PATH. */
function programOf(env: Io['env']): ByteString {
  const isNpx = env['npm_lifecycle_event'] === 'npx' && /^["']?kvctl["']?$/.test(env['npm_lifecycle_script'] ?? '');
  return isNpx ? 'npx --no -- kvctl' : 'kvctl';
}

export function shellWord(text: ByteString): ByteString {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
