/** Reads the recovery commands from the manual. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../root.ts';
import { kvctlProgram } from '../servers/kvd-process.ts';

export interface RecoveryCommands {
  /** A shell script with everything before the member's usual startup. */
  readonly script: string;
  /** The flags that the procedure adds to that startup. */
  readonly flags: string[];
}

export function recoveryCommands(heading: string, directory: string, page = 'troubleshooting.md'): RecoveryCommands {
  const section = readFileSync(join(root, 'docs', page), 'utf8')
    .split(`### ${heading}\n`)[1]!
    .split('\n#')[0]!;
  const commands = /```sh\n(.*?)```/s.exec(section)![1]!.replace(/^kvd <usual flags>.*/, '');
  const kvctl = `kvctl() { "${process.execPath}" "${kvctlProgram}" "$@"; }`;
  return {
    script: `${kvctl}\n${commands.replaceAll('npx --no -- ', '').replaceAll('DIR', directory)}`,
    flags: /kvd <usual flags> (.*)/.exec(section)?.[1]?.split(' ') ?? [],
  };
}
