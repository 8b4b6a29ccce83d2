/** Helpers for running members in containers on the local Docker engine. */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { type Needs, needs } from '@quorate/base/testing';
import { runCommand } from '../cli/kvctl.ts';
import type { MemberWithDisk } from '../cluster/lost-disks.ts';
import { isHealthy, waitFor } from '../launcher.ts';

const composeFile = fileURLToPath(new URL('../../../deploy/compose.yaml', import.meta.url));
/** Building an image without a cache takes minutes. */
const commandLimitMs = 1_200_000;
const healthLimitMs = 100_000;

/** Compose is either a docker subcommand or the older standalone program. */
const compose = [['docker', 'compose'], ['docker-compose']].find(
  ([program, ...args]) => spawnSync(program!, [...args, 'version']).status === 0,
);
const hasEngine = spawnSync('docker', ['version']).status === 0;

export const needsDocker: Needs = needs('a Docker engine with compose', hasEngine && compose !== undefined);

/** Runs docker and resolves with its combined output. Rejects if the command fails. */
export function docker(args: readonly string[], input = ''): Promise<string> {
  return outputOf(['docker', ...args], input);
}

/** Runs a Compose command on deploy/compose.yaml. Resource names are prefixed with `project`. */
export function composeMembers(project: string, args: readonly string[]): Promise<string> {
  return outputOf([...compose!, '--file', composeFile, '--project-name', project, ...args]);
}

async function outputOf([program, ...args]: readonly string[], input = ''): Promise<string> {
  const { code, stdout, stderr } = await runCommand(program!, args, { input, limitMs: commandLimitMs });
  const text = `${stdout}${stderr}`;
  if (code !== 0) throw new Error(`${program} ${args.join(' ')}: ${text.slice(-3_000)}`);
  return text;
}

export class ContainerMember implements MemberWithDisk {
  readonly name: string;
  readonly endpoint: string;
  readonly log: () => Promise<string>;
  running = true;

  constructor(name: string, endpoint: string, log: () => Promise<string>) {
    this.name = name;
    this.endpoint = endpoint;
    this.log = log;
  }

  async healthy(): Promise<void> {
    await waitFor(`${this.name} healthy`, healthLimitMs, () => isHealthy(this.endpoint));
  }
}
