/** Measures backup and restore of a large store with kvctl, and restore with etcdutl. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { RestartableMember } from '../restartable-cluster.ts';
import { findEtcd, root } from '../servers.ts';

export interface Step {
  readonly step: string;
  readonly tookS: number;
  /** CPU seconds of the command itself. */
  readonly cpuS: number;
  readonly mb: number;
}

const kvctl = [process.execPath, join(root, 'packages', 'kvctl', 'bin', 'kvctl.js')];
/** Clock ticks per second of /proc/self/stat. */
const ticksPerSecond = 100;

/**
 * Saves a backup and restores it `rounds` times, alternating between the tools. Kills the member
 * and deletes its data first, to free disk space for the restores.
 */
export async function* backUpAndRestore(
  member: RestartableMember,
  { directory, dataDirectory, rounds }: { directory: string; dataDirectory: string; rounds: number },
): AsyncGenerator<Step, void> {
  const backup = join(directory, 'backup.db');
  const before = member.usage().cpuS;
  yield await run('save', [...kvctl, '--endpoints', member.endpoint, 'snapshot', 'save', backup], backup);
  yield { step: 'save (server side)', tookS: 0, cpuS: round(member.usage().cpuS - before), mb: 0 };
  await member.kill();
  rmSync(dataDirectory, { recursive: true });
  const etcdutl = join(dirname(findEtcd() ?? ''), 'etcdutl');
  const programs = { kvctl, ...(existsSync(etcdutl) ? { etcdutl: [etcdutl] } : {}) };
  for (let i = 0; i < rounds; i++) {
    for (const [name, command] of Object.entries(programs)) {
      const to = join(directory, 'restored');
      yield await run(`restore with ${name}`, [...command, 'snapshot', 'restore', backup, '--data-dir', to], backup);
      rmSync(to, { recursive: true, force: true });
    }
  }
  rmSync(backup);
}

/** Runs a command to completion. `file` is the backup that it writes or reads. */
async function run(step: string, [program, ...args]: string[], file: string): Promise<Step> {
  const [startedMs, cpuBefore] = [performance.now(), exitedChildrenCpuS()];
  const child = spawn(program!, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  let stderr = '';
  child.stderr.on('data', (piece: Buffer) => {
    stderr = (stderr + String(piece)).slice(-2_000);
  });
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`${step}: ${stderr}`);
  const tookS = round((performance.now() - startedMs) / 1_000);
  return { step, tookS, cpuS: round(exitedChildrenCpuS() - cpuBefore), mb: Math.round(statSync(file).size / 1e6) };
}

/** Returns the total CPU seconds of all child processes that have exited. */
function exitedChildrenCpuS(): number {
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ')[1]!.split(' ');
  return (Number(fields[13]) + Number(fields[14])) / ticksPerSecond;
}

function round(seconds: number): number {
  return Number(seconds.toFixed(1));
}
