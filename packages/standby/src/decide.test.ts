import { describe, expect, test } from 'vitest';
import { type Decision, decide } from './decide.ts';
import { GroupKeys } from './keys.ts';
import { defaultSettings, type GroupSettings, publicSettings } from './settings.ts';
import { ModelMember, type Traits } from './testing/model-member.ts';
import { ModelStore } from './testing/model-store.ts';
import { GroupView } from './view.ts';

const plain: Traits = { priority: 0, realm: '', servesBelow: false, spareFor: undefined };
const tickMs = 50;

/** Simulates members a, b, c … on one store, with a shared virtual clock. */
class Model {
  readonly store = new ModelStore();
  readonly keys = new GroupKeys('g');
  readonly members: readonly ModelMember[];
  /** The holders of the roles after each change. */
  readonly changes: { readonly atMs: number; readonly roles: string }[] = [];
  settings: GroupSettings;
  nowMs = 0;

  constructor(traits: readonly Partial<Traits>[], settings: Partial<GroupSettings> = {}) {
    this.settings = { ...defaultSettings, ...settings };
    this.store.put(this.keys.settings, publicSettings(this.settings));
    this.members = traits.map((one, i) => new ModelMember(this.store, this.keys, 'abcdef'[i]!, { ...plain, ...one }));
  }

  member(name: string): ModelMember {
    return this.members.find((member) => member.name === name)!;
  }

  set(changes: Partial<GroupSettings>): void {
    this.settings = { ...this.settings, ...changes };
    this.store.put(this.keys.settings, publicSettings(this.settings));
  }

  /** Simulates a paused leader that resumes and revokes leases that were renewed. */
  thaw(): void {
    for (const { lease } of [...this.store.kvs.values()]) if (lease !== 0n) this.store.revoke(lease);
  }

  /** The active member of each slot, or `-` if it is vacant. */
  get roles(): string {
    const slots = Math.max(this.settings.actives, ...this.members.map(({ role }) => (role?.slot ?? 0) + 1));
    const holders = Array.from({ length: slots }, (_, slot) =>
      this.members.filter(({ role }) => role?.slot === slot).map(({ name }) => name),
    );
    for (const names of holders) if (names.length > 1) throw new Error(`two are active: ${names} at ${this.nowMs}`);
    return holders.map((names) => names[0] ?? '-').join('');
  }

  run(ms: number): this {
    for (const untilMs = this.nowMs + ms; this.nowMs < untilMs; this.nowMs += tickMs) {
      this.store.advance(this.nowMs);
      for (const member of this.members) {
        member.step(this.nowMs);
        if (this.changes.at(-1)?.roles !== this.roles) this.changes.push({ atMs: this.nowMs, roles: this.roles });
      }
    }
    return this;
  }
}

describe('decide', () => {
  test('fails over when the active member dies, and does not fail back by default', () => {
    const model = new Model([{}, {}, {}]).run(1_000);
    expect(model.roles).toBe('a');
    model.member('a').die();
    model.run(9_000);
    expect(model.roles).toBe('-');
    model.run(2_000);
    expect(model.roles).toBe('b');
    model.member('a').isAlive = true;
    model.run(100_000);
    expect(model.roles).toBe('b');
  });

  test('keeps at most one member active when renewed leases are revoked', () => {
    const model = new Model([{}, {}, {}]).run(5_000);
    model.thaw();
    expect(model.run(30_000).roles).toMatch(/^[abc]$/);
    expect(model.changes.map(({ roles }) => roles)).toContain('-');
  });

  test('fills a vacant role without moving others when failback is enabled', () => {
    const spare = { spareFor: 'a' };
    const model = new Model([{ priority: 10 }, {}, spare], { actives: 2, failback: true, failbackDelay: 1 });
    expect(model.run(5_000).roles).toBe('ab');
    model.member('a').die();
    expect(model.run(15_000).roles).toBe('cb');
    expect(model.changes.map(({ roles }) => roles).filter((roles) => roles.includes('b'))).toEqual(
      expect.not.arrayContaining(['c-', '-c', 'bc']),
    );
    expect(model.changes.slice(-2).map(({ roles }) => roles)).toEqual(['-b', 'cb']);
  });

  test('prefers a higher priority, and fails back after the delay if enabled', () => {
    const model = new Model([{ priority: 1 }, { priority: 2 }, { priority: 3 }], { failback: true }).run(40_000);
    expect(model.roles).toBe('c');
    model.member('c').die();
    model.run(11_000);
    expect(model.roles).toBe('b');
    model.member('c').isAlive = true;
    model.run(29_000);
    expect(model.roles).toBe('b');
    model.run(2_500);
    expect(model.roles).toBe('c');
  });

  test('does not fail back to a flapping member', () => {
    const model = new Model([{}, { priority: 1 }], { failback: true, failoverDelay: 2 }).run(1_000);
    for (let i = 0; i < 10; i += 1) {
      model.member('b').die();
      model.run(3_000);
      model.member('b').isAlive = true;
      model.run(25_000);
      expect(model.roles).toBe('a');
    }
    model.run(10_000);
    expect(model.roles).toBe('b');
  });

  test('does not acquire a vacant role during its backoff, although its view does not show the failure yet', () => {
    const store = new ModelStore();
    const keys = new GroupKeys('g');
    store.put(keys.settings, publicSettings(defaultSettings));
    new ModelMember(store, keys, 'a', plain).step(0);
    const view = new GroupView(keys);
    view.loaded(0);
    for (const { kv } of store.events) view.put(kv, 0);
    const decision = (isFailing: boolean): Decision => decide(view, { name: 'a', held: undefined, isFailing }, 60_000);

    expect([decision(false), decision(true)]).toEqual([{ do: 'take', slot: 0 }, { do: 'nothing' }]);
  });

  test('backs off exponentially after program failures, and prefers other members', () => {
    const alone = new Model([{}]).run(1_000);
    const restsMs = [1, 2, 4, 8, 16, 32, 60, 60].map((seconds) => seconds * 1_000);
    for (const restMs of restsMs) {
      alone.member('a').fail(alone.nowMs);
      alone.run(restMs - 100);
      expect(alone.roles).toBe('-');
      alone.run(300);
      expect(alone.roles).toBe('a');
    }
    alone.run(31_000);
    alone.member('a').fail(alone.nowMs);
    expect(alone.run(1_200).roles).toBe('a');

    const model = new Model([{ priority: 5 }, {}, {}]).run(1_000);
    model.member('a').fail(model.nowMs);
    expect(model.run(500).roles).toBe('b');
    model.run(5_000).member('b').die();
    expect(model.run(11_000).roles).toBe('c');
  });

  test('keeps the configured number of members active', () => {
    const model = new Model([{ priority: 3 }, { priority: 2 }, { priority: 1 }, {}], { actives: 2 }).run(1_000);
    expect(model.roles).toBe('ab');
    model.member('a').die();
    expect(model.run(11_000).roles).toBe('cb');
    model.set({ actives: 3 });
    expect(model.run(500).roles).toBe('cbd');
    model.set({ actives: 1 });
    expect(model.run(500).roles).toBe('c');
  });

  test('uses a spare only while its primary is missing, and then prefers it', () => {
    const model = new Model([{ priority: 9 }, { priority: 8 }, { spareFor: 'a' }]).run(1_000);
    expect(model.roles).toBe('a');
    model.member('a').die();
    expect(model.run(11_000).roles).toBe('c');
    model.member('a').isAlive = true;
    expect(model.run(29_000).roles).toBe('c');
    expect(model.run(2_500).roles).toBe('a');
    model.member('b').die();
    model.run(20_000).set({ drained: ['a'] });
    expect(model.run(1_000).roles).toBe('c');
  });

  test('prefers members of the same realm to those of parent realms', () => {
    const traits = [
      { realm: 'eu', priority: 9 },
      { realm: 'us', servesBelow: true },
      { servesBelow: true },
      { realm: 'eu', servesBelow: true },
      { realm: 'eu/berlin' },
    ];
    const model = new Model(traits, { realm: 'eu/berlin', failoverDelay: 2 }).run(1_000);
    expect(model.roles).toBe('e');
    model.member('e').die();
    expect(model.run(3_000).roles).toBe('d');
    model.member('d').die();
    expect(model.run(3_000).roles).toBe('c');
    model.member('c').die();
    expect(model.run(9_000).roles).toBe('-');
  });

  test('moves roles only on request during maintenance', () => {
    const model = new Model([{}, { priority: 1 }], { failback: true, failbackDelay: 0, maintenance: true }).run(5_000);
    expect(model.roles).toBe('-');
    model.store.put(model.keys.last(0), { to: 'a', ordered: true });
    expect(model.run(1_000).roles).toBe('a');
    model.store.put(model.keys.order(0), { token: model.member('a').role!.token, to: 'b' });
    expect(model.run(1_000).roles).toBe('b');
    model.member('b').die();
    expect(model.run(60_000).roles).toBe('-');
    model.set({ maintenance: false });
    expect(model.run(200).roles).toBe('a');
  });

  test('reserves a role for its designated successor, but only for a limited time', () => {
    const model = new Model([{ priority: 3 }, { priority: 2 }, { priority: 1 }]).run(1_000);
    model.store.put(model.keys.order(0), { token: model.member('a').role!.token, to: 'c' });
    expect(model.run(1_000).roles).toBe('c');
    model.member('b').blindUntilMs = Number.POSITIVE_INFINITY;
    model.store.put(model.keys.order(0), { token: model.member('c').role!.token, to: 'b' });
    expect(model.run(5_000).roles).toBe('-');
    expect(model.run(1_000).roles).toBe('a');
  });

  test('does not fail back after a manual switchover', () => {
    const model = new Model([{}, { priority: 1 }], { failback: true, failbackDelay: 1 }).run(5_000);
    expect(model.roles).toBe('b');
    model.store.put(model.keys.order(0), { token: model.member('b').role!.token, to: 'a' });
    expect(model.run(100_000).roles).toBe('a');
    model.set({ drained: ['a'] });
    expect(model.run(1_000).roles).toBe('b');
  });
});
