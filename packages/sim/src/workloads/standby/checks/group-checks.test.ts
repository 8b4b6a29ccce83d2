import type { StandbyStatus } from '@quorate/standby';
import { expect, test } from 'vitest';
import { checkIdle, checkSettings, checkStatus, checkSummary, stayedActive, wasActive } from './admin-checks.ts';
import { DeadlineChecks } from './deadline-checks.ts';
import { PolicyChecks } from './policy-checks.ts';
import { type Instance, SafetyChecks } from './safety-checks.ts';
import { StoredGroup, type StoredSettings } from './stored-group.ts';

type FakeInstance = { -readonly [Key in keyof Instance]: Instance[Key] };

/** The healthy members a, b and c of the group g, by descending priority, and a group h. */
class Fixture {
  readonly violations: string[] = [];
  readonly group = new StoredGroup(
    'g',
    ['a', 'b', 'c'].map((name, i) => ({ name, priority: 2 - i })),
  );
  readonly other = new StoredGroup('h', [{ name: 'a' }]);
  readonly safety = new SafetyChecks(this.group, (violation) => void this.violations.push(violation));
  readonly deadlines = new DeadlineChecks(this.group, this.safety, (violation) => void this.violations.push(violation));
  readonly down = new Set<string>();
  readonly policy: PolicyChecks;
  nowMs = 1;
  revision = 0;
  /** The lease to which the next writes attach their keys. */
  lease = 1n;
  leaseLeftMs: number | undefined;
  token = 0;
  holder = '';
  instance!: FakeInstance;

  constructor() {
    this.policy = new PolicyChecks(
      {
        groups: new Map([this.group, this.other].map((group) => [group.name, group])),
        group: this.group,
        safety: this.safety,
        healthOf: (name) => ({ healthySinceMs: this.down.has(name) ? undefined : 0, diedMs: 0 }),
        fail: (violation) => void this.violations.push(violation),
        onRelease: () => {},
      },
      0,
    );
    for (const name of ['a', 'b', 'c']) this.write({ [`members/${name}`]: { failures: 0 }, [`can-write/${name}`]: '' });
    this.set({}).wait(500);
  }

  /** Applies one revision. Null deletes a key. */
  write(values: Record<string, object | string | null>): this {
    this.revision++;
    for (const [key, value] of Object.entries(values)) {
      const text = typeof value === 'string' ? value : JSON.stringify(value);
      const record =
        value === null ? undefined : { value: Buffer.from(text), lease: this.lease, createRevision: this.revision };
      this.safety.changing({ key, record });
      this.group.apply({ key, record }, this.nowMs);
    }
    return this.wait(0);
  }

  set(settings: Partial<StoredSettings>): this {
    return this.write({ settings: { failoverDelay: 2, takeBackDelay: 1, ...settings } });
  }

  acquire(name: string, slot = 0, ordered = false): this {
    this.write({ [`active/${slot}`]: { name, ordered, phase: 'starting' }, [`last/${slot}`]: { name } });
    this.token = this.revision;
    this.holder = name;
    return this;
  }

  start(name = this.holder): this {
    const flags = { isStopping: false, isCleanedUp: false, isFinished: false, wasReady: false, hasFailed: false };
    this.instance = { ...flags, isRunning: true, isUnstoppable: false, written: undefined, leftMs: 0 };
    this.safety.started(name, { slot: 0, token: this.token, key: 'standby/g/active/0' }, this.instance);
    return this;
  }

  run(name: string): this {
    return this.acquire(name).start();
  }

  change(changes: Partial<Instance>): this {
    Object.assign(this.instance, changes);
    return this;
  }

  stop(): this {
    return this.change({ isRunning: false, isStopping: true, isCleanedUp: true, isFinished: true });
  }

  release(last: object = {}, member: object = { failures: 0 }): this {
    const { holder: name, token } = this;
    return this.write({ 'active/0': null, 'last/0': { name, token, ...last }, [`members/${name}`]: member });
  }

  fail(): this {
    return this.change({ hasFailed: true }).stop().release({}, { failures: 1, failing: 'exited' });
  }

  crash(): this {
    this.down.add(this.holder);
    return this.write({ 'active/0': null, [`members/${this.holder}`]: null });
  }

  /** Starts a role of h on the host a, colocated with g. */
  follow(): this {
    const record = (value: object) => ({ value: Buffer.from(JSON.stringify(value)), lease: 2n, createRevision: 1 });
    this.other.apply({ key: 'settings', record: record({ beside: ['g'] }) }, this.nowMs);
    this.other.apply({ key: 'active/0', record: record({ name: 'a' }) }, this.nowMs);
    return this.wait(200);
  }

  /** Ends the role of h. */
  unfollow(): this {
    this.other.apply({ key: 'active/0', record: undefined }, this.nowMs);
    return this.wait(0);
  }

  promise(leftMs: number, leaseLeftMs?: number): this {
    this.leaseLeftMs = leaseLeftMs;
    this.deadlines.promised(this.token, this.nowMs, leftMs);
    return this.wait(0);
  }

  /** Revokes the lease of the holder, whose program then stops. */
  revoke(): this {
    this.safety.revoked.add(this.lease);
    return this.stop().crash();
  }

  wait(durationMs: number): this {
    for (const endMs = this.nowMs + durationMs; ; this.nowMs += 100) {
      this.safety.check();
      this.deadlines.check(this.nowMs, () => this.leaseLeftMs);
      this.policy.check(this.nowMs);
      if (this.nowMs >= endMs) return this;
    }
  }
}

const drainA = { drained: ['a'] };

test('accepts a drain, a failure, and a failover after a crash', () => {
  const fixture = new Fixture().run('a').set(drainA).wait(200).stop().release({ to: 'b' });
  fixture
    .run('b')
    .wait(200)
    .fail()
    .run('c')
    .wait(1_000)
    .write({ 'members/b': { failures: 1 } });
  fixture.stop().crash().wait(2_000).run('b').wait(1_000);
  expect(fixture.violations).toEqual([]);
});

test('accepts a takeover after the deadline, or after a release', () => {
  const fixture = new Fixture().run('a').promise(2_000, 2_000).revoke().wait(2_000);
  fixture.run('b').promise(2_000).fail().run('c');
  expect(fixture.violations).toEqual([]);
});

test.each([
  [100, []],
  [200, ['a releases token 5 without a reason']],
])('checks a move for a constraint that is set %i ms after its conflict has ended', (afterMs, violations) => {
  const fixture = new Fixture().run('a').follow().unfollow().wait(afterMs);
  fixture.set({ apart: ['h'] }).stop();
  expect(fixture.release().violations).toEqual(violations);
});

test.each<[string, (fixture: Fixture) => unknown]>([
  ['two are active', (f) => f.run('a').crash().run('b')],
  ['after its lease has ended', (f) => f.run('a').crash()],
  ['before its cleanup', (f) => f.run('a').change({ isRunning: false }).release()],
  ['not attached to the lease', (f) => Object.assign(f.run('a'), { lease: 2n }).write({ 'members/a': {} })],
  ['is recorded after token', (f) => f.run('a').write({ 'last/0': { name: 'b', token: f.token - 1 } })],
  ['b takes over before the deadline of a', (f) => f.run('a').promise(2_000).revoke().wait(1_800).run('b')],
  ['its lease can expire sooner', (f) => f.run('a').promise(2_000, 1_900)],
  ['which it did not acquire', (f) => f.acquire('a').start('b')],
  ['twice', (f) => f.run('a').start()],
  ['without being a member', (f) => f.write({ 'members/a': null }).acquire('a')],
  ['overwrites a role', (f) => f.run('a').acquire('b')],
  ['a program that is not ready', (f) => f.run('a').write({ 'active/0': { name: 'a', ordered: false } })],
  ['acquires slot 1 of 1', (f) => f.acquire('a', 1)],
  ['while it is drained', (f) => f.set(drainA).acquire('a')],
  ['in another realm', (f) => f.set({ realm: 'eu' }).acquire('a')],
  ['during maintenance', (f) => f.set({ maintenance: true }).acquire('a')],
  ['misreports a switchover', (f) => f.acquire('a', 0, true)],
  ['while the role is vacant', (f) => f.write({ 'state/0': '1.1' })],
  ['is saved during term', (f) => f.run('a').write({ 'state/0': '1.1' }).write({ 'state/0': '1.2' })],
  [
    'is rolled back',
    (f) =>
      f
        .run('a')
        .write({ 'state/0': `${f.token}.2` })
        .write({ 'state/0': `${f.token}.1` }),
  ],
  ['instead of 1.1', (f) => f.run('a').write({ 'state/0': '1.1' }).fail().run('b').safety.restored(f.token, undefined)],
  [
    'without being eligible',
    (f) =>
      f
        .set({ after: ['h'] })
        .wait(300)
        .acquire('a'),
  ],
  ['b acquires a role although a ranks higher', (f) => f.acquire('b')],
  ['that was handed to c', (f) => f.run('a').set(drainA).stop().release({ to: 'c' }).acquire('b')],
  ['to c although b ranks higher', (f) => f.run('a').set(drainA).stop().release({ to: 'c' })],
  ['loses its lease without a fault', (f) => f.run('a').stop().write({ 'active/0': null })],
  ['without a reason', (f) => f.run('a').stop().release()],
  ['without a reason', (f) => f.run('b').set({ takeBack: true, takeBackDelay: 2 }).stop().release({ to: 'a' })],
  ['does not back off', (f) => f.run('a').change({ hasFailed: true }).stop().release()],
  ['backs off without a failure', (f) => f.run('a').set(drainA).stop().release({}, { failures: 1, failing: '' })],
  [
    'ends its backoff early',
    (f) =>
      f
        .run('a')
        .fail()
        .write({ 'members/a': { failures: 1 } }),
  ],
  ['has been backing off', (f) => f.run('a').fail().wait(2_500)],
  ['without saving the state', (f) => f.run('a').change({ written: '9.1' }).fail()],
  ['has not replaced the state', (f) => f.run('a').change({ written: '9.1' }).wait(2_500)],
  [
    'misreports why',
    (f) =>
      f
        .run('a')
        .write({ 'orders/0': { token: f.token, to: 'b' } })
        .stop()
        .release({ to: 'b' }),
  ],
  ['without leaving the group', (f) => f.policy.left('a', f.nowMs)],
  ['without releasing its role', (f) => f.run('a').wait(200).stop().crash().policy.left('a', f.nowMs)],
  ['has not joined', (f) => f.write({ 'members/c': null }).wait(2_000)],
  ['has had no heartbeat', (f) => f.write({ 'can-write/c': null }).wait(1_000)],
  ['has not started its program', (f) => f.acquire('a').wait(1_000)],
  ['has not released its role', (f) => f.run('a').stop().wait(1_000)],
  ['has not stopped for drain', (f) => f.run('a').set(drainA).wait(1_000)],
  [
    'has not stopped for switch',
    (f) =>
      f
        .run('a')
        .write({ 'orders/0': { token: f.token, to: 'b' } })
        .wait(1_000),
  ],
  [
    'has not stopped for placement',
    (f) =>
      f
        .run('a')
        .set({ beside: ['h'] })
        .wait(1_000),
  ],
  ['has not stopped for failback', (f) => f.run('b').set({ takeBack: true }).wait(2_500)],
  ['has not told its followers', (f) => f.run('a').follow().set(drainA).wait(1_000)],
  ['stops before the groups', (f) => f.run('a').follow().set(drainA).policy.stopping(f.group.holders[0]!)],
  [
    'stopping without a reason',
    (f) =>
      f
        .run('a')
        .write({ 'active/0': { name: 'a', phase: 'stopping' } })
        .wait(1_000),
  ],
  ['has not announced that it is ready', (f) => f.run('a').change({ wasReady: true }).wait(1_000)],
  ['has kept a longer lease', (f) => f.run('a').change({ leftMs: 4_000 }).wait(1_200)],
  [
    'has kept its failure count',
    (f) =>
      f
        .run('a')
        .write({ 'members/a': { failures: 1 } })
        .wait(3_500),
  ],
  ['a has not acquired slot 0', (f) => f.wait(1_000)],
  ['b has not acquired slot 0', (f) => f.run('a').stop().crash().wait(5_500)],
])('reports "%s"', (violation, act) => {
  const fixture = new Fixture();
  act(fixture);
  expect(fixture.violations).toContainEqual(expect.stringContaining(violation));
});

test("reports wrong results of an operator's calls", () => {
  const fixture = new Fixture().run('a');
  const { group } = fixture;
  const { settings } = group;
  fixture.set(drainA).wait(100);
  expect(checkSettings(group, settings, ['drained a'])).toBeUndefined();
  expect(checkSettings(group, settings, ['drained b'])).toContain('drained a, which was not requested');
  expect(checkStatus(group, { slots: [], members: [] } as unknown as StandbyStatus)).toContain('["a","draining"]');
  expect([checkIdle(group, 1), checkIdle(group, 0)]).toEqual([undefined, expect.stringContaining('a loses')]);
  expect(checkSummary(group, { level: 'critical' })).toContain('instead of ok');
  expect([wasActive(group, 'b', 0), stayedActive(group, 'a', fixture.nowMs)]).toEqual([false, true]);
});
