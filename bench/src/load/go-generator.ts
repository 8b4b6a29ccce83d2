/** Builds the load generator that uses etcd's Go client, from Debian's source package. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { buildGo, goPath, hasGo } from '../go-program.ts';

const clientSource = join(goPath, 'src', 'go.etcd.io', 'etcd', 'clientv3');

/** Returns the requirement of the Go load generator that this host lacks, if any. */
export function missingForGo(): string | undefined {
  return hasGo() && existsSync(clientSource)
    ? undefined
    : 'Go and etcd’s client: apt-get install golang-go golang-etcd-server-dev';
}

/** Returns the command that starts the Go load generator. Throws if it cannot be built. */
export function goGenerator(): readonly string[] {
  const missing = missingForGo();
  if (missing !== undefined) throw new Error(`--client go needs ${missing}`);
  return [buildGo('load')];
}
