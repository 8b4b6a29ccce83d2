/** Builds the Go programs in bench/go with the system's compiler, without downloading anything. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { root } from './servers.ts';

/** Directory in which Debian installs the source of Go packages. */
export const goPath = '/usr/share/gocode';

export function hasGo(): boolean {
  return spawnSync('go', ['version']).status === 0;
}

/** Builds bench/go/`name`.go and returns the path of the binary. Throws if the build fails. */
export function buildGo(name: string): string {
  const program = join(root, 'bench', 'dist', `go-${name}`);
  const build = spawnSync('go', ['build', '-o', program, join(root, 'bench', 'go', `${name}.go`)], {
    env: { ...process.env, GO111MODULE: 'off', GOPATH: goPath },
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  if (build.status !== 0) throw new Error(`failed to build bench/go/${name}.go`);
  return program;
}
