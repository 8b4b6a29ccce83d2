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

export function recoveryCommands(heading: string, directory: string, page = 'recovery.md'): RecoveryCommands {
  const section = sectionOf(heading, page);
  const commands = commandsOf(section, page).replace(/^kvd <usual flags>.*/, '');
  const kvctl = `kvctl() { "${process.execPath}" "${kvctlProgram}" "$@"; }`;
  return {
    script: `${kvctl}\n${commands.replaceAll('npx --no -- ', '').replaceAll('DIR', directory)}`,
    flags: /kvd <usual flags> (.*)/.exec(section)?.[1]?.split(' ') ?? [],
  };
}

function sectionOf(heading: string, page: string): string {
  return readFileSync(join(root, 'docs', page), 'utf8')
    .split(`### ${heading}\n`)[1]!
    .split('\n#')[0]!;
}

/** Returns a section's first shell block, or that of the section that it refers to, with its substitution. */
function commandsOf(section: string, page: string): string {
  const reference = /Run the commands of \[(.+?)\]\(.+?\), with `(.+?)` in place of `(.+?)`/.exec(section);
  if (reference === null) return /```sh\n(.*?)```/s.exec(section)![1]!;
  const [, heading, replacement, replaced] = reference;
  return commandsOf(sectionOf(heading!, page), page).replace(replaced!, replacement!);
}
