import { ManualClock } from '@quorate/base/testing';
import fc from 'fast-check';
import { describe, expect, test, vi } from 'vitest';
import type { ChildEnd, FromGuard, LeaseLimits, Plan, Step } from './protocol.ts';
import type { Launch } from './running-command.ts';
import { type PendingUndo, Supervisor } from './supervisor.ts';

/** Behavior of a fake command. */
interface Behavior {
  /** Time from its start until it exits on its own. */
  readonly lastsMs?: number;
  readonly code?: number;
  /** Time from SIGTERM until it exits; undefined if it ignores the signal. */
  readonly stopsAfterMs?: number;
  /** Time for which its background processes outlive it. */
  readonly leavesForMs?: number;
  /** True if SIGKILL has no effect, as on another user's process. */
  readonly isUnkillable?: true;
}

const ended = (code = 0): ChildEnd => ({ at: 'exit', code });

/** Runs fake commands, and records timestamped `events`. */
class FakeHost {
  readonly clock = new ManualClock(0);
  readonly events: string[] = [];
  readonly reported: FromGuard[] = [];
  readonly alive = new Set<string>();
  /** The undo commands that are pending if the supervisor dies now. */
  pendingUndos: readonly string[] = [];
  readonly #behaviors: Readonly<Record<string, Behavior>>;

  constructor(behaviors: Readonly<Record<string, Behavior>> = {}) {
    this.#behaviors = behaviors;
  }

  readonly launch: Launch = ([name], onEnd) => {
    const { lastsMs, code, stopsAfterMs, leavesForMs = 0 } = this.#behaviors[name] ?? { stopsAfterMs: 10 };
    let hasEnded = false;
    const end = (how: ChildEnd): void => {
      if (hasEnded) return;
      hasEnded = true;
      if (leavesForMs === 0) this.alive.delete(name);
      else this.clock.after(leavesForMs, () => this.alive.delete(name));
      this.#note(`${name} ends`);
      onEnd(how);
    };
    this.#note(`${name} starts`);
    this.alive.add(name);
    if (lastsMs !== undefined) this.clock.after(lastsMs, () => end(ended(code)));
    return {
      whenStarted: (fn) => fn(100),
      isAlive: () => this.alive.has(name),
      signal: (signal) => {
        if (this.#behaviors[name]?.isUnkillable === true) return;
        if (signal === 'SIGKILL') {
          this.alive.delete(name);
          this.clock.after(0, () => end({ at: 'signal', signal }));
        } else if (stopsAfterMs !== undefined) this.clock.after(stopsAfterMs, () => end({ at: 'signal', signal }));
      },
    };
  };

  supervise(plan: Partial<Plan>, limits = lease(0)): Supervisor {
    const report = (message: FromGuard): void => void this.reported.push(message);
    const setPendingUndos = (undos: readonly PendingUndo[]): void => {
      this.pendingUndos = undos.flatMap(({ command }) => command);
    };
    const world = { clock: this.clock, launch: this.launch, report, setPendingUndos };
    return new Supervisor({ steps: [service('program')], stopTimeoutMs: 1_000, ...plan }, limits, world);
  }

  get hasStopped(): boolean {
    return this.reported.at(-1)?.kind === 'stopped';
  }

  #note(event: string): void {
    this.events.push(`${this.clock.nowMs()} ${event}`);
  }
}

const service = (name: string): Step => ({ name, command: [name], stays: true });
const task = (name: string, undo?: string): Step => ({
  name,
  command: [name],
  stays: false,
  ...(undo === undefined ? {} : { undo: [undo] }),
});

/** Returns the limits of a ten-second lease renewed at the given time. */
const lease = (atMs: number): LeaseLimits => ({
  stopAtMs: atMs + 7_500,
  killAtMs: atMs + 9_000,
  endsAtMs: atMs + 10_000,
});

describe('starting', () => {
  test('stops a monitor whose first success is handled after the deadline', async () => {
    const host = new FakeHost({ check: { lastsMs: 10 } });
    const monitor = { command: ['check'], intervalMs: 100, timeoutMs: 1_000, attempts: 1 } as const;
    host.supervise({ steps: [{ ...service('db'), monitor }, service('program')] });
    // As after a pause, the exit is handled before the overdue timer.
    vi.spyOn(host.clock, 'nowMs').mockReturnValue(8_000);
    await host.clock.run(1_000);
    expect(host.events.filter((event) => event.endsWith('starts'))).toEqual(['0 db starts', '0 check starts']);
    expect(host.hasStopped).toBe(true);
  });

  test('starts no step if the lease is already expiring', async () => {
    const host = new FakeHost();
    host.supervise({}, lease(-8_000));
    await host.clock.run(100);
    expect(host.events).toEqual([]);
    expect(host.reported.at(-1)).toEqual({ kind: 'stopped', reason: { why: 'lease' } });
  });

  test('starts a step after the previous one exits, or immediately after a long-running one', async () => {
    const host = new FakeHost({ disk: { lastsMs: 30 }, ip: { lastsMs: 20 } });
    host.supervise({ steps: [task('disk'), service('db'), task('ip'), service('program')] });
    await host.clock.run(100);
    expect(host.events).toEqual([
      '0 disk starts',
      '30 disk ends',
      '30 db starts',
      '30 ip starts',
      '50 ip ends',
      '50 program starts',
    ]);
    expect(host.reported.at(-1)).toEqual({ kind: 'running' });
  });

  test('stops and undoes all started steps when one fails', async () => {
    const behaviors = {
      a: { lastsMs: 1 },
      b: { lastsMs: 1, code: 3 },
      'undo-a': { lastsMs: 1 },
      'undo-b': { lastsMs: 1 },
    };
    const host = new FakeHost(behaviors);
    host.supervise({ steps: [task('a', 'undo-a'), task('b', 'undo-b'), service('program')] });
    await host.clock.run(100);
    expect(host.events.filter((event) => event.endsWith('starts'))).toEqual([
      '0 a starts',
      '1 b starts',
      '2 undo-b starts',
      '3 undo-a starts',
    ]);
    expect(host.reported.at(-1)).toEqual({ kind: 'stopped', reason: { why: 'ended', step: 'b', end: ended(3) } });
  });

  test('reports a step that blocks the next one', async () => {
    const host = new FakeHost({ db: {} });
    host.supervise({ steps: [task('db'), service('program')] }, lease(5_000));
    await host.clock.run(10_000);
    expect(host.reported.at(-1)).toEqual({ kind: 'waiting', step: 'db' });
  });
});

describe('stopping', () => {
  test('stops steps one at a time in reverse order', async () => {
    const host = new FakeHost({ disk: { lastsMs: 1 }, 'undo-disk': { lastsMs: 5 }, db: { stopsAfterMs: 20 } });
    const supervisor = host.supervise({ steps: [task('disk', 'undo-disk'), service('db'), service('program')] });
    await host.clock.run(100);
    host.events.length = 0;
    supervisor.stop({ why: 'order' });
    supervisor.stop({ why: 'orphan' });
    await host.clock.run(100);
    expect(host.events).toEqual(['110 program ends', '130 db ends', '130 undo-disk starts', '135 undo-disk ends']);
    expect(host.reported.at(-1)).toEqual({ kind: 'stopped', reason: { why: 'order' } });
    expect(host.clock.timerCount).toBe(0);
  });

  test('kills a step that ignores SIGTERM, and waits for background processes', async () => {
    const host = new FakeHost({ deaf: {}, shell: { stopsAfterMs: 1, leavesForMs: 400 } });
    host.supervise({ steps: [service('shell'), service('deaf')] }).stop({ why: 'order' });
    await host.clock.run(1_000);
    expect(host.events.at(-1)).toBe('1000 deaf ends');
    expect(host.reported).toContainEqual({ kind: 'killed', step: 'deaf' });
    await host.clock.run(400);
    expect([host.alive.size, host.hasStopped]).toEqual([1, false]);
    await host.clock.run(100);
    expect([host.alive.size, host.hasStopped]).toEqual([0, true]);
  });

  test('reports a step that survives SIGKILL, and waits for it', async () => {
    const host = new FakeHost({ program: { isUnkillable: true, lastsMs: 20_000 } });
    host.supervise({}).stop({ why: 'order' });
    await host.clock.run(19_000);
    expect(host.reported.splice(0).slice(-2)).toEqual([
      { kind: 'stopping', reason: { why: 'order' } },
      { kind: 'unkillable', step: 'program' },
    ]);
    await host.clock.run(1_000);
    expect([host.reported.some(({ kind }) => kind === 'unblocked'), host.hasStopped]).toEqual([true, true]);
  });

  test('stops when no renewal arrives, and divides the remaining time among the steps', async () => {
    const host = new FakeHost({ a: {}, b: {}, c: {} });
    const supervisor = host.supervise({ steps: [service('a'), service('b'), service('c')], stopTimeoutMs: 60_000 });
    await host.clock.run(3_000);
    supervisor.renewed(lease(3_000));
    await host.clock.run(20_000);
    expect(host.events.slice(3)).toEqual(['11000 c ends', '11500 b ends', '12000 a ends']);
    expect(host.reported.at(-1)).toEqual({ kind: 'stopped', reason: { why: 'lease' } });
  });

  test('cuts a graceful stop short at the lease deadline, and still runs the undo commands', async () => {
    const host = new FakeHost({ a: { lastsMs: 1 }, b: {}, undo: { lastsMs: 500 } });
    const supervisor = host.supervise({ steps: [task('a', 'undo'), service('b')], stopTimeoutMs: 60_000 });
    await host.clock.run(10);
    supervisor.stop({ why: 'order' });
    await host.clock.run(20_000);
    expect(host.events.slice(-3)).toEqual(['9000 b ends', '9000 undo starts', '9500 undo ends']);
    expect(host.reported.slice(-3)).toEqual([
      { kind: 'killed', step: 'b' },
      { kind: 'undone', step: 'a', end: ended() },
      { kind: 'stopped', reason: { why: 'order' } },
    ]);
  });

  test('keeps the list of pending undo commands current', async () => {
    const host = new FakeHost({
      a: { lastsMs: 1 },
      b: { lastsMs: 1 },
      'undo-a': { lastsMs: 500 },
      'undo-b': { lastsMs: 5 },
    });
    const steps = [task('a', 'undo-a'), task('b', 'undo-b'), service('program')];
    const supervisor = host.supervise({ steps });
    expect(host.pendingUndos).toEqual(['undo-a']);
    await host.clock.run(10);
    expect(host.pendingUndos).toEqual(['undo-b', 'undo-a']);
    supervisor.stop({ why: 'order' });
    await host.clock.run(20);
    expect(host.pendingUndos).toEqual(['undo-a']);
    await host.clock.run(1_000);
    expect([host.pendingUndos, host.hasStopped]).toEqual([[], true]);
  });

  test('stops everything when a long-running step exits', async () => {
    const host = new FakeHost({ db: { lastsMs: 50 } });
    host.supervise({ steps: [service('db'), service('program')] });
    await host.clock.run(100);
    expect(host.reported.at(-1)).toEqual({ kind: 'stopped', reason: { why: 'ended', step: 'db', end: ended() } });
  });
});

describe('an undo command', () => {
  const steps = [task('ip', 'undo-ip'), task('disk', 'undo-disk'), service('program')];
  const quick = { lastsMs: 1 };

  /** Starts all steps and then stops them at 100 ms, under a lease that was renewed at `renewedMs`. */
  async function stopWith(undo: Behavior, renewedMs: number) {
    const host = new FakeHost({ ip: quick, 'undo-ip': quick, disk: quick, 'undo-disk': undo });
    const supervisor = host.supervise({ steps }, lease(renewedMs));
    await host.clock.run(100);
    supervisor.stop({ why: 'order' });
    return { host, supervisor };
  }

  test('is retried until it succeeds, before the earlier steps are undone', async () => {
    const undo = { lastsMs: 1, code: 32 };
    const { host } = await stopWith(undo, 100_000);
    await host.clock.run(60_000);
    expect(host.events.filter((event) => event.endsWith('undo-disk starts'))).toHaveLength(60);
    expect(host.pendingUndos).toEqual(['undo-disk', 'undo-ip']);
    undo.code = 0;
    await host.clock.run(1_100);
    expect(host.reported.slice(-6)).toEqual([
      { kind: 'undone', step: 'disk', end: ended(32) },
      { kind: 'blocked', detail: 'undo of disk exited with code 32' },
      { kind: 'undone', step: 'disk', end: ended() },
      { kind: 'unblocked' },
      { kind: 'undone', step: 'ip', end: ended() },
      { kind: 'stopped', reason: { why: 'order' } },
    ]);
    expect(host.clock.timerCount).toBe(0);
  });

  test('may outlast the stop timeout', async () => {
    const { host } = await stopWith({ lastsMs: 12_000 }, 100_000);
    await host.clock.run(11_000);
    expect(host.reported.at(-1)).toEqual({ kind: 'blocked', detail: 'undo of disk is still running' });
    await host.clock.run(2_000);
    expect(host.reported.at(-1)).toEqual({ kind: 'stopped', reason: { why: 'order' } });
  });

  test.each([
    ['fails', { lastsMs: 1, code: 1 }, 'exited with code 1'],
    ['hangs', {}, 'was terminated by SIGKILL'],
  ])('that %s is given up in time to undo the earlier steps before the lease expires', async (_, undo, text) => {
    const { host } = await stopWith(undo, 0);
    await host.clock.run(8_800);
    expect(host.hasStopped).toBe(false);
    await host.clock.run(200);
    expect(host.reported.slice(-2)).toEqual([
      { kind: 'undone', step: 'ip', end: ended() },
      { kind: 'stopped', reason: { why: 'blocked', detail: `undo of disk ${text}` } },
    ]);
    expect(host.clock.timerCount).toBe(0);
  });

  test('is given up on a kill', async () => {
    const { host, supervisor } = await stopWith({ lastsMs: 1, code: 1 }, 100_000);
    await host.clock.run(5_000);
    supervisor.kill({ why: 'order' });
    await host.clock.run(10);
    expect(host.reported.at(-1)).toMatchObject({ kind: 'stopped', reason: { why: 'blocked' } });
  });

  const monitor = { command: ['check'], intervalMs: 100, timeoutMs: 50, attempts: 1 } as const;
  test.each<[string, Step, Behavior, boolean]>([
    ['a step that fails', task('db'), { lastsMs: 5_000, code: 1 }, true],
    ['a service that exits immediately', service('db'), { lastsMs: 500, code: 1 }, true],
    ['a service that never becomes healthy', { ...service('db'), monitor }, {}, true],
    ['a service that exits later', service('db'), { lastsMs: 5_000, code: 1 }, false],
    ['a completed step that never becomes healthy', { ...task('db'), monitor }, quick, false],
  ])('may fail only after a failed start: %s', async (_, step, db, mayFail) => {
    const failure = { lastsMs: 1, code: 1 };
    const host = new FakeHost({ db, check: failure, undo: failure });
    host.supervise({ steps: [{ ...step, undo: ['undo'] }, service('program')] }, lease(100_000));
    await host.clock.run(10_000);
    expect(host.hasStopped).toBe(mayFail);
  });
});

describe('health checks', () => {
  const check = { command: ['check'] as const, intervalMs: 100, timeoutMs: 50, attempts: 3 };

  test('start after all steps, and fail the run after consecutive failures', async () => {
    const host = new FakeHost({ check: { lastsMs: 10, code: 2 } });
    host.supervise({ health: check });
    await host.clock.run(500);
    expect(host.events).toEqual([
      '0 program starts',
      ...[
        '100 check starts',
        '110 check ends',
        '210 check starts',
        '220 check ends',
        '320 check starts',
        '330 check ends',
      ],
      '340 program ends',
    ]);
    expect(host.reported.at(-1)).toEqual({
      kind: 'stopped',
      reason: { why: 'unhealthy', detail: 'exited with code 2' },
    });
  });

  test('are killed and count as failed when they hang', async () => {
    const host = new FakeHost({ check: {} });
    host.supervise({ health: { ...check, attempts: 1 } });
    await host.clock.run(500);
    expect(host.events).toContain('150 check ends');
    expect(host.reported.at(-1)).toMatchObject({ kind: 'stopped', reason: { why: 'unhealthy' } });
  });

  test('ignore failures during the start timeout', async () => {
    const host = new FakeHost({ check: { lastsMs: 10, code: 2 } });
    host.supervise({ health: { ...check, attempts: 2, startMs: 1_000 } });
    await host.clock.run(1_110);
    expect(host.hasStopped).toBe(false);
    await host.clock.run(200);
    expect(host.reported.at(-1)).toMatchObject({ kind: 'stopped', reason: { why: 'unhealthy' } });
  });

  test('count failures after the first success', async () => {
    const behavior: { lastsMs: number; code: number } = { lastsMs: 10, code: 0 };
    const host = new FakeHost({ check: behavior });
    host.supervise({ health: { ...check, attempts: 1, startMs: 5_000 } });
    await host.clock.run(150);
    behavior.code = 1;
    await host.clock.run(200);
    expect(host.reported.at(-1)).toMatchObject({ kind: 'stopped', reason: { why: 'unhealthy' } });
  });

  test('reset the failure count on success', async () => {
    const host = new FakeHost({ check: { lastsMs: 10 } });
    host.supervise({ health: { ...check, attempts: 1 } }, lease(5_000));
    await host.clock.run(5_000);
    expect(host.alive).toEqual(new Set(['program']));
  });
});

describe('a monitor', () => {
  const monitor = { command: ['check'] as const, intervalMs: 1_000, timeoutMs: 50, attempts: 2, startMs: 60_000 };

  test('blocks the next step until its first success, then runs at its interval', async () => {
    const check: { lastsMs: number; code: number } = { lastsMs: 10, code: 1 };
    const host = new FakeHost({ check });
    host.supervise({ steps: [{ ...service('db'), monitor }, service('program')] }, lease(100_000));
    await host.clock.run(600);
    expect(host.alive).toEqual(new Set(['db']));
    check.code = 0;
    await host.clock.run(300);
    expect(host.alive).toEqual(new Set(['db', 'program']));
    host.events.length = 0;
    await host.clock.run(5_000);
    expect(host.events.filter((event) => event.endsWith('check starts'))).toHaveLength(5);
  });

  test('restarts its step and the later ones before failing the run', async () => {
    const check: { lastsMs: number; code: number } = { lastsMs: 10, code: 0 };
    const behaviors = { check, disk: { lastsMs: 1 }, 'undo-disk': { lastsMs: 1 }, ip: { lastsMs: 1 } };
    const host = new FakeHost(behaviors);
    const db = { ...service('db'), monitor, restarts: 1 };
    const supervisor = host.supervise({ steps: [task('disk', 'undo-disk'), db, service('program')] }, lease(100_000));
    await host.clock.run(500);
    host.events.length = 0;
    check.code = 3;
    await host.clock.run(2_500);
    check.code = 0;
    await host.clock.run(500);
    const changes = host.events
      .filter((event) => !event.includes('check'))
      .map((event) => event.split(' ', 3).slice(1));
    expect(changes.map((words) => words.join(' '))).toEqual(['program ends', 'db ends', 'db starts', 'program starts']);
    const reason = { why: 'unhealthy', step: 'db', detail: 'exited with code 3' };
    expect(host.reported).toContainEqual({ kind: 'restarting', step: 'db', reason, left: 0 });
    check.code = 3;
    await host.clock.run(3_000);
    expect(host.reported.at(-1)).toEqual({ kind: 'stopped', reason });
    supervisor.stop({ why: 'order' });
    expect([host.alive.size, host.clock.timerCount]).toEqual([0, 0]);
  });
});

describe('a local restart', () => {
  test('also applies to a step that exited, and stops counting after ten minutes', async () => {
    const host = new FakeHost({ db: { lastsMs: 400_000 } });
    host.supervise({ steps: [{ ...service('db'), restarts: 2 }] }, lease(10_000_000));
    await host.clock.run(3_000_000);
    expect(host.reported.filter(({ kind }) => kind === 'restarting')).toHaveLength(7);
    expect(host.alive).toEqual(new Set(['db']));
  });

  test('is abandoned on a stop, which stops each step once', async () => {
    const host = new FakeHost({ a: { lastsMs: 1 }, undo: { lastsMs: 5 }, b: { lastsMs: 100 }, c: {} });
    const steps = [task('a', 'undo'), { ...service('b'), restarts: 5 }, service('c')];
    const supervisor = host.supervise({ steps }, lease(100_000));
    await host.clock.run(200);
    expect(host.reported.at(-1)).toMatchObject({ kind: 'restarting', step: 'b' });
    supervisor.stop({ why: 'order' });
    await host.clock.run(3_000);
    expect(host.events.filter((event) => event.endsWith(' starts'))).toEqual([
      '0 a starts',
      '1 b starts',
      '1 c starts',
      '1101 undo starts',
    ]);
    expect(host.reported.at(-1)).toEqual({ kind: 'stopped', reason: { why: 'order' } });
  });
});

test('stops every step by the lease deadline, and undoes it or reports it, whatever the commands do', async () => {
  const behavior = fc.record(
    {
      lastsMs: fc.nat(12_000),
      code: fc.nat(1),
      stopsAfterMs: fc.nat(12_000),
      leavesForMs: fc.nat(12_000),
    },
    { requiredKeys: [] },
  );
  const steps = fc.array(fc.record({ behavior, undo: behavior, stays: fc.boolean(), restarts: fc.nat(2) }), {
    minLength: 1,
    maxLength: 4,
  });
  const property = fc.asyncProperty(
    steps,
    fc.option(fc.nat(9_000)),
    fc.nat(7_000),
    async (given, stopMs, renewedMs) => {
      const behaviors = given.flatMap(({ behavior, undo }, i) => [
        [`${i}`, behavior],
        [`undo-${i}`, undo],
      ]);
      const host = new FakeHost(Object.fromEntries(behaviors));
      const supervisor = host.supervise({
        steps: given.map(({ stays, restarts }, i) => ({
          ...{ name: `${i}`, command: [`${i}`], stays, restarts },
          undo: [`undo-${i}`],
        })),
        stopTimeoutMs: 3_000,
      });
      host.clock.after(renewedMs, () => supervisor.renewed(lease(renewedMs)));
      if (stopMs !== null) host.clock.after(stopMs, () => supervisor.stop({ why: 'order' }));
      await host.clock.run(renewedMs + 9_100);
      expect([...host.alive].filter((name) => !name.startsWith('undo'))).toEqual([]);
      await host.clock.run(given.length * 3_100);
      const last = host.reported.at(-1);
      const isBlocked = last?.kind === 'stopped' && last.reason.why === 'blocked';
      expect([host.alive.size, host.pendingUndos.length > 0, host.hasStopped]).toEqual([0, isBlocked, true]);
      const { length } = host.events;
      await host.clock.run(100_000);
      expect(host.events.length).toBe(length);
    },
  );
  await fc.assert(property, { numRuns: 300 });
});
