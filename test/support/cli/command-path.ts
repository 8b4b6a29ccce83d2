/** Provides kvd and kvctl on the PATH for scripts and doc examples that call them by name. */
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { kvctlProgram, kvdProgram } from '../servers/kvd-process.ts';

/** Writes wrappers for kvd and kvctl into `directory` and returns a PATH that starts with it. */
export function commandPath(directory: string): string {
  mkdirSync(directory, { recursive: true });
  for (const [name, program] of Object.entries({ kvd: kvdProgram, kvctl: kvctlProgram })) {
    const path = join(directory, name);
    writeFileSync(path, `#!/bin/sh\nexec '${process.execPath}' '${program}' "$@"\n`);
    chmodSync(path, 0o755);
  }
  return `${directory}:${process.env['PATH']}`;
}
