/** `kvctl standby run` as a process: the program's environment and lifecycle. */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { Client, StandbyAdmin } from 'quorate/client';
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { runKvctl } from '../../support/cli/kvctl.ts';
import { freePorts } from '../../support/ports.ts';
import { calm, KvdCluster, kvctlProgram, waitFor } from '../../support/servers/kvd-process.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-standby-run-'));
let cluster: KvdCluster;
let client: Client;
beforeAll(async () => {
  cluster = await KvdCluster.start(1, calm);
  client = new Client({ endpoints: cluster.endpoints });
});
afterAll(async () => {
  client?.close();
  await cluster?.close();
  rmSync(directory, { recursive: true });
});

/** Runs a program with `--once` until it exits. */
async function once(group: string, ...args: string[]): Promise<{ code: number | null; stdout: string; log: string }> {
  const line = ['--endpoints', cluster.endpoints[0]!, 'standby', 'run', group, '--name', 'a', '--once', ...args];
  const { code, stdout, stderr } = await runKvctl(line);
  return { code, stdout, log: stderr };
}

describe('a program run with --once', needs('sleep'), () => {
  test('receives its role in the environment, and determines the exit code', async () => {
    const { code, stdout } = await once('code', '--', 'sh', '-c', 'env | grep ^STANDBY_ | sort; exit 7');
    const { token } = (await new StandbyAdmin(client, 'code').status()).slots[0]!;
    expect(token).toBeUndefined();
    expect(stdout.replace(/(TOKEN=)\d+/, '$1…').split('\n')).toEqual([
      'STANDBY_GROUP=code',
      'STANDBY_KEY=standby/code/active/0',
      'STANDBY_MEMBER=a',
      'STANDBY_SLOT=0',
      'STANDBY_TOKEN=…',
      '',
    ]);
    expect(code).toBe(7);
  });

  test.each([
    ["inherits kvctl's login", [], ' root:secret secret'],
    ['has no login with --withhold-login, unlike its steps', ['--withhold-login'], ''],
  ])('%s', async (_, flags, login) => {
    const show = (what: string): string => `echo ${what} $KVCTL_USER $ETCDCTL_PASSWORD`;
    const line = ['standby', 'run', 'login', '--name', 'a', '--once', '--step', `step=${show('step')}`, ...flags];
    const env = { KVCTL_ENDPOINTS: cluster.endpoints[0]!, KVCTL_USER: 'root:secret', ETCDCTL_PASSWORD: 'secret' };
    const { stdout } = await runKvctl([...line, '--', 'sh', '-c', show('program $KVCTL_ENDPOINTS')], { env });
    expect(stdout).toBe(`step root:secret secret\nprogram ${cluster.endpoints[0]}${login}\n`);
  });

  test('starts with the state saved by the previous run, from any path', async () => {
    const count = 'echo $(($(cat $STANDBY_STATE_FILE 2>/dev/null) + 1)) >$STANDBY_STATE_FILE; cat $STANDBY_STATE_FILE';
    const outputs: string[] = [];
    for (const file of ['here', 'there', 'here']) {
      outputs.push((await once('state', '--state-file', join(directory, file), '--', 'sh', '-c', count)).stdout);
    }
    expect(outputs).toEqual(['1\n', '2\n', '3\n']);
  });

  test('starts after the steps, which are undone when it is unhealthy', async () => {
    const steps = ['--step', 'disk=echo mount', '--undo', 'disk=echo unmount', '--step', 'db=echo db; sleep 100 &'];
    const health = [
      '--health',
      'echo ill; false',
      '--health-interval',
      '100ms',
      '--health-attempts',
      '2',
      '--start-timeout',
      '0s',
    ];
    const { code, stdout, log } = await once('steps', ...steps, ...health, '--', 'sh', '-c', 'echo program; sleep 100');
    expect(stdout).toMatch(/^mount\n(db\nprogram|program\ndb)\nill\nill\nunmount\n$/);
    expect(log).toMatch(/\nError: the health command exited with code 1\n$/);
    expect(code).toBe(1);
  });

  test('receives variables whose names a shell would drop', async () => {
    const variables = { 'db-url': 'primary', word: 'mine' };
    for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
    onTestFinished(() => void vi.unstubAllEnvs());
    const { stdout } = await once('variables', '--', process.execPath, '-p', 'JSON.stringify(process.env)');
    expect(JSON.parse(stdout)).toMatchObject(variables);
  });

  test('is named in the error if it does not exist', async () => {
    const { code, log } = await once('none', '--', 'no-such-program');
    expect(log).toContain('no-such-program: not found\n');
    expect(code).toBe(127);
  });
});

/** A runner with a long-running program that prints its own PID and that of its reaper. */
class Running {
  readonly #child: ChildProcess;
  readonly #exit: Promise<number | string>;
  output = '';

  constructor(group: string, ...flags: string[]) {
    const line = ['--endpoints', cluster.endpoints[0]!, 'standby', 'run', group, '--name', 'a', ...flags];
    const program = flags.includes('--') ? [] : ['--', 'sh', '-c', 'echo runs $$ $PPID; exec sleep 1000'];
    this.#child = spawn(process.execPath, [kvctlProgram, ...line, ...program]);
    for (const stream of [this.#child.stdout!, this.#child.stderr!]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        this.output += text;
      });
    }
    this.#exit = new Promise((resolve) => {
      this.#child.once('exit', (code, signal) => resolve(code ?? signal ?? ''));
    });
  }

  get pid(): number {
    return this.#child.pid!;
  }

  /** Returns the PIDs of the nth start, once the guard has reported it. */
  started(count = 1): Promise<{ readonly program: number; readonly reaper: number; readonly guard: number }> {
    return waitFor('a program that runs', 30_000, async () => {
      const match = [...this.output.matchAll(/^runs (\d+) (\d+)$/gm)][count - 1];
      if (match === undefined || !this.output.includes(`program started (process ${match[1]})`)) return undefined;
      const guard = Number(readFileSync(`/proc/${match[2]}/stat`, 'utf8').split(' ')[3]);
      return { program: Number(match[1]), reaper: Number(match[2]), guard };
    });
  }

  signal(name: NodeJS.Signals): Promise<number | string> {
    this.#child.kill(name);
    return this.#exit;
  }
}

/** Returns the seconds until a process has exited. */
async function gone(pid: number): Promise<number> {
  const beganMs = performance.now();
  await waitFor('the end of the program', 30_000, async () => {
    const path = `/proc/${pid}/stat`;
    // A zombie counts as exited.
    return !existsSync(path) || / Z /.test(readFileSync(path, 'utf8')) ? true : undefined;
  });
  return (performance.now() - beganMs) / 1_000;
}

describe('a long-running program', needs('sleep'), () => {
  let running: Running | undefined;
  afterEach(async () => {
    await running?.signal('SIGTERM');
    running = undefined;
  });

  test('stops with its runner, and role changes reach the hook and the metrics', async () => {
    const [port] = await freePorts(1);
    const hook = ['--on-change', `echo $STANDBY_ROLE >>${directory}/roles`];
    running = new Running('changes', ...hook, '--listen-metrics', `127.0.0.1:${port}`);
    const { program } = await running.started();
    const metrics = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
    expect(metrics).toContain('standby_active{group="changes",member="a"} 1\n');
    expect(metrics).toContain('standby_members{condition="active",group="changes",member="a"} 1\n');
    expect(await running.signal('SIGTERM')).toBe(0);
    expect(await gone(program)).toBeLessThan(1);
    expect(readFileSync(join(directory, 'roles'), 'utf8')).toBe('standby\nactive\nstandby\nstopped\n');
  });

  test('is killed with its guard, and restarts', async () => {
    running = new Running('guard');
    const { program, guard } = await running.started();
    process.kill(guard, 'SIGKILL');
    await gone(program);
    expect((await running.started(2)).program).not.toBe(program);
    expect(running.output).toContain('its program failed: the guard was killed\n');
  });

  test('is killed when the runner and the guard are killed together', async () => {
    running = new Running('both');
    const { program, guard } = await running.started();
    process.kill(guard, 'SIGKILL');
    await running.signal('SIGKILL');
    await gone(program);
  });

  describe('with descendants in their own sessions', needs('setsid'), () => {
    const pidFile = (name: string): string => join(directory, `${name}.pid`);
    const detached = (name: string): string => `setsid sh -c 'echo $$ >${pidFile(name)}; exec sleep 1000'`;
    const pidOf = (name: string): Promise<number> =>
      waitFor(
        name,
        30_000,
        async () => (existsSync(pidFile(name)) && Number(readFileSync(pidFile(name), 'utf8'))) || undefined,
      );

    test.each([
      ['the runner is stopped', 'SIGTERM', ['runner']],
      ['the program is killed', 'SIGKILL', ['program']],
      ['the guard is killed', 'SIGKILL', ['guard']],
      ['the runner and the guard are killed', 'SIGKILL', ['runner', 'guard']],
      ['the reaper is killed', 'SIGKILL', ['reaper']],
      ['all Node.js processes are killed', 'SIGKILL', ['runner', 'guard', 'reaper']],
    ] as const)('stops them before the undo command when %s', async (_, signal, victims) => {
      const group = `tree-${victims.join('-')}`;
      // Only the reaper knows an orphan.
      const names = victims.at(-1) === 'reaper' ? [`${group}-child`] : [`${group}-child`, `${group}-orphan`];
      const starts = names.map((name, i) => (i === 0 ? `${detached(name)} &` : `(${detached(name)} &);`));
      const states = join(directory, `${group}.states`);
      const undo = `grep -hs '^State:.[^Z]' ${names.map((name) => `/proc/$(cat ${pidFile(name)})/status`).join(' ')} >${states}.new; mv ${states}.new ${states}`;
      const steps = ['--step', `daemon=${detached(`${group}-daemon`)} & true`, '--undo', `daemon=${undo}`];
      running = new Running(
        group,
        '--once',
        ...steps,
        '--',
        'sh',
        '-c',
        `${starts.join(' ')} echo runs $$ $PPID; exec sleep 1000`,
      );
      const pids = { runner: running.pid, ...(await running.started()) };
      const [daemon] = await Promise.all([`${group}-daemon`, ...names].map(pidOf));
      onTestFinished(() => void process.kill(daemon!, 'SIGKILL'));
      // Freezing them first keeps one victim from reacting to the death of another.
      if (victims.length > 1) for (const victim of victims) process.kill(pids[victim], 'SIGSTOP');
      for (const victim of victims) process.kill(pids[victim], signal);
      await waitFor('the undo command', 30_000, async () => existsSync(states) || undefined);
      expect(readFileSync(states, 'utf8')).toBe('');
      expect(readFileSync(`/proc/${daemon}/status`, 'utf8')).toMatch(/^State:.S/m);
    });
  });

  describe('with a disk that only the active member may mount', () => {
    const mounted = join(directory, 'mounted');
    // Mounting twice fails, so a second start proves that the disk was released.
    const disk = ['--step', `disk=mkdir ${mounted}`, '--undo', `disk=rmdir ${mounted}`];
    const undone = (): Promise<true> =>
      waitFor('the undo command', 30_000, async () => !existsSync(mounted) || undefined);

    test('releases the disk before restarting when the guard is killed', async () => {
      running = new Running('disk-guard', ...disk);
      const { guard } = await running.started();
      process.kill(guard, 'SIGKILL');
      await running.started(2);
    });

    test('keeps the role while the disk is busy, also after the guard was killed', async () => {
      const admin = new StandbyAdmin(client, 'disk-busy');
      const busy = join(mounted, 'busy');
      const blocked = () =>
        waitFor('the condition', 30_000, async () =>
          (await admin.status()).members.find(({ condition }) => condition === 'blocked'),
        );
      running = new Running('disk-busy', ...disk, '--stop-timeout', '300ms');
      for (const [i, victim] of (['program', 'guard'] as const).entries()) {
        const pids = await running.started(i + 1);
        const { token } = (await admin.active())[0]!;
        mkdirSync(busy);
        process.kill(pids[victim], 'SIGKILL');
        expect(await blocked()).toMatchObject({ token, reason: expect.stringContaining('undo') });
        rmSync(busy, { recursive: true });
      }
      await running.started(3);
    });

    test('releases the disk when the runner and the guard are killed together', async () => {
      running = new Running('disk-both', ...disk);
      const { guard } = await running.started();
      process.kill(guard, 'SIGKILL');
      await running.signal('SIGKILL');
      await undone();
    });

    test('releases the disk after a pause longer than the lease', async () => {
      await new StandbyAdmin(client, 'disk-frozen').set({ failoverDelay: 2 });
      running = new Running('disk-frozen', ...disk);
      const { program, guard } = await running.started();
      const all = [running.pid, guard, program];
      for (const pid of all) process.kill(pid, 'SIGSTOP');
      const admin = new StandbyAdmin(client, 'disk-frozen');
      await waitFor('the end of the lease', 30_000, async () => (await admin.active()).length === 0 || undefined);
      for (const pid of all) process.kill(pid, 'SIGCONT');
      await running.started(2);
    });
  });

  test.skipIf(!existsSync('/bin/bash'))(
    'is killed with all of its process groups when the runner and the guard are killed',
    async () => {
      const program = 'set -m; sleep 1000 & echo "runs $! $PPID"; echo "program started (process $!)"; wait';
      running = new Running('groups', '--', '/bin/bash', '-c', program);
      const { program: job, guard } = await running.started();
      process.kill(guard, 'SIGKILL');
      await running.signal('SIGKILL');
      await gone(job);
    },
  );

  test('is stopped before the lease can expire when the guard is frozen', async () => {
    await new StandbyAdmin(client, 'frozen').set({ failoverDelay: 2 });
    running = new Running('frozen');
    const { program, guard } = await running.started();
    process.kill(guard, 'SIGSTOP');
    await gone(program);
    await running.started(2);
  });
});
