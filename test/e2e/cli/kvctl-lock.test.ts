/** The command of `kvctl lock` as real processes: its input, its terminal, and its descendants. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { needs } from '@quorate/base/testing';
import { Client } from 'quorate/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { calm, KvdCluster, kvctlProgram, waitFor } from '../../support/servers/kvd-process.ts';

let cluster: KvdCluster;
let client: Client;
beforeAll(async () => {
  cluster = await KvdCluster.start(1, calm);
  client = new Client({ endpoints: cluster.endpoints });
});
afterAll(async () => {
  client?.close();
  await cluster?.close();
});

/** A process in its own session, and its output. */
class Started {
  readonly child: ChildProcessWithoutNullStreams;
  /** Resolves to the exit code once no process has the output open. */
  readonly closed: Promise<unknown>;
  output = '';

  constructor([file, ...args]: readonly string[], env: NodeJS.ProcessEnv = {}) {
    this.child = spawn(file!, args, { detached: true, env: { ...process.env, ...env } });
    this.closed = once(this.child, 'close').then(([code]) => code);
    for (const stream of [this.child.stdout, this.child.stderr]) stream.on('data', (text) => (this.output += text));
    onTestFinished(() => void this.child.kill('SIGKILL'));
  }

  /** Waits for a pattern in the output, and returns its first group as a number. */
  async prints(pattern: RegExp): Promise<number> {
    return Number((await waitFor(String(pattern), 30_000, async () => pattern.exec(this.output) ?? undefined))[1]);
  }
}

function lock(...args: string[]): string[] {
  return [process.execPath, kvctlProgram, '--endpoints', cluster.endpoints[0]!, 'lock', ...args];
}

function isRunning(pid: number): boolean {
  return existsSync(`/proc/${pid}`) && /^State:.[^Z]/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'));
}

/** Starts a process that has its own session and no parent, and ignores SIGTERM. */
const orphan = `(setsid sh -c 'trap "" TERM; echo orphan $$; exec sleep 1000 >&- 2>&-' &)`;

describe('the command of kvctl lock', { ...needs('Linux', process.platform === 'linux'), ...needs('setsid') }, () => {
  test("gets the input, the whole environment, and none of the reaper's descriptors", async () => {
    const script = `console.log(fs.readFileSync(0, 'utf8'), process.env['db-url'])`;
    const reader = new Started(lock('input', '--', process.execPath, '-e', script), { 'db-url': 'primary' });
    reader.child.stdin.end('rows');
    expect([await reader.closed, reader.output]).toEqual([0, 'rows primary\n']);
    // A pipeline would open additional descriptors in the shell.
    const listing = 'for fd in 0 1 2 3 4 5 6 7 8 9; do [ ! -e /proc/$$/fd/$fd ] || echo $fd; done';
    const lister = new Started(lock('input', '--', 'sh', '-c', listing));
    expect([await lister.closed, lister.output]).toEqual([0, '0\n1\n2\n']);
  });

  test('holds the lock for a background job, and leaves a daemon running when it succeeds', async () => {
    const holder = new Started(lock('job', '--', 'sh', '-c', `${orphan}; sleep 1000 & echo job $!`));
    const [daemon, job] = [await holder.prints(/orphan (\d+)\n/), await holder.prints(/job (\d+)\n/)];
    onTestFinished(() => void process.kill(daemon, 'SIGKILL'));
    await holder.prints(/holding the lock until the background processes/);
    expect((await client.kv.get('job/', { prefix: true })).count).toBe(1);
    process.kill(job, 'SIGKILL');
    expect([await holder.closed, isRunning(daemon)]).toEqual([0, true]);
  });

  test.each([
    ['SIGHUP', (pid: number) => process.kill(pid, 'SIGHUP'), 255],
    ['SIGINT without a terminal', (pid: number) => process.kill(pid, 'SIGINT'), 255],
    ['SIGKILL of its process group', (pid: number) => process.kill(-pid, 'SIGKILL'), null],
    ['a pause until the lease expires', (pid: number) => process.kill(pid, 'SIGSTOP'), 1],
  ])('has no process left when the lock is free after %s', async (name, disturb, code) => {
    const flags = ['--ttl', '4', '--stop-timeout', '200ms'];
    const holder = new Started(lock(name, ...flags, '--', 'sh', '-c', `${orphan}; echo main $$; exec sleep 1000`));
    const pids = [await holder.prints(/orphan (\d+)\n/), await holder.prints(/main (\d+)\n/)];
    disturb(holder.child.pid!);
    expect(await client.withLock(name, () => pids.filter(isRunning))).toEqual([]);
    holder.child.kill('SIGCONT');
    expect(await holder.closed).toBe(code);
  });

  test('does not accumulate the zombies of its orphans', async () => {
    const holder = new Started(lock('zombies', '--', 'sh', '-c', '(true & echo orphan $!); read -r line'));
    const pid = await holder.prints(/orphan (\d+)\n/);
    await waitFor('the orphan is reaped', 30_000, async () => !existsSync(`/proc/${pid}`) || undefined);
    holder.child.stdin.end('\n');
    expect(await holder.closed).toBe(0);
  });

  test('prompts on the terminal, and cleans up undisturbed after Ctrl-C', needs('script'), async () => {
    const script = `trap 'sleep 0.3 && echo cleaned up; exit 0' INT; echo name?; read -r name </dev/tty; echo "hello $name"; read -r _`;
    const line = lock('terminal', '--', 'sh', '-c', script).map((word) => `'${word.replaceAll("'", "'\\''")}'`);
    const terminal = new Started(['script', '-qec', `exec ${line.join(' ')}`, '/dev/null'], { SHELL: '/bin/sh' });
    await terminal.prints(/name\?/);
    terminal.child.stdin.write('ann\n');
    await terminal.prints(/hello ann/);
    terminal.child.stdin.write('\x03');
    expect(await terminal.closed).toBe(1);
    expect(terminal.output).toMatch(/cleaned up\s+Error: context canceled/);
  });
});
