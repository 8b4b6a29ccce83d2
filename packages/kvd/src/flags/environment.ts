/**
 * Reads settings from environment variables. `KVD_DATA_DIR` sets `--data-dir`, with `ETCD_DATA_DIR`
 * as a fallback, so that existing etcd containers and the output of `member add` work unchanged.
 */

import { flagName } from '@quorate/base';
import { environmentName, oldNames } from './flag-table.ts';
import { ignoredFlagNames } from './ignored-flags.ts';
import { fieldOf, fields, type Settings } from './settings.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/** Known environment variables that do not correspond to flags. */
const otherVariables: ReadonlySet<string> = new Set([
  'KVD_CONFIG_FILE',
  'KVD_CRASH_AT',
  'ETCD_CONFIG_FILE',
  'ETCD_UNSUPPORTED_ARCH',
]);
/** Matches the variables that Kubernetes injects for services named etcd, kvd or etcd-*. */
const kubernetesVariable =
  /^(?:KVD|ETCD)_(?:\w+_)?(?:SERVICE_HOST|SERVICE_PORT(?:_\w+)?|PORT(?:_\d+_[A-Z]+(?:_(?:PROTO|PORT|ADDR))?)?)$/;

const experimental = ignoredFlagNames.map((name) => `experimental-${name}`);
const names = [...fields.map(flagName), ...Object.keys(oldNames), ...ignoredFlagNames, ...experimental];

/** Adds the environment to `settings`, which already holds the command-line flags. */
export function readEnvironment(environment: Environment, settings: Settings): void {
  const onLine = new Set(settings.texts.keys());
  const etcdVariables: string[] = [];
  const take = (name: string, variable: string, value: string): boolean => {
    const errorFor = (reason: string): string => `invalid value ${JSON.stringify(value)} for ${variable}: ${reason}`;
    return settings.take({ name, value, written: `${variable}=${value}`, errorFor });
  };
  for (const flag of names) {
    const name = environmentName(flag);
    const value = environment[name];
    if (value === undefined || value === '') continue;
    const field = fieldOf(flag);
    if (field !== undefined && onLine.has(field)) settings.flagErrors.add(shadowed(name));
    else if (take(flag, name, value))
      settings.note('info', 'recognized and used environment variable', { name, value });
  }
  for (const flag of names) {
    const name = etcdName(flag);
    const value = environment[name];
    const field = fieldOf(flag);
    if (value === undefined || value === '' || (field !== undefined && settings.texts.has(field))) continue;
    if (take(flag, name, value)) etcdVariables.push(`${name}=${value}`);
  }
  if (etcdVariables.length > 0)
    settings.note('info', 'using etcd environment variables', { variables: etcdVariables.join(' ') });
  noteUnknown(environment, settings);
}

function etcdName(flag: string): string {
  return environmentName(flag).replace(/^KVD_/, 'ETCD_');
}

function noteUnknown(environment: Environment, settings: Settings): void {
  const known = new Set(names.flatMap((flag) => [environmentName(flag), etcdName(flag)]));
  const unknown = Object.keys(environment).filter(
    (name) =>
      /^(?:KVD|ETCD)_/.test(name) && !known.has(name) && !otherVariables.has(name) && !kubernetesVariable.test(name),
  );
  for (const name of unknown.sort()) settings.note('warn', 'unrecognized environment variable', { name });
}

function shadowed(variable: string): string {
  return (
    `conflicting environment variable "${variable}" is shadowed by corresponding command-line flag ` +
    '(either unset environment variable or disable flag)'
  );
}
