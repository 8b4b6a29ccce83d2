/**
 * Conditional writes, TTL changes, bulk reads and writes, value watches and range streams. A condition holds
 * when its write is applied, a result tells the truth, and a key expires only after its TTL.
 */
import { pick } from '../../cluster/random.ts';
import { type Actor, ClientWorkload } from './client-workload.ts';
import type { KeyChange } from './key-history.ts';

const keys = ['v/0', 'v/1'];
const ttl = 2;

export class Values extends ClientWorkload {
  /** The mod revision that each conditional write requires, by its value. */
  readonly #conditions = new Map<string, number>();
  /** The values whose condition was reported to have failed. */
  readonly #rejected = new Set<string>();
  /** The mod revisions that a caller has tried to delete. */
  readonly #deleted = new Set<number>();
  /** The earliest time at which each key may expire, according to the acknowledged touches. */
  readonly #expiries = new Map<string, { readonly revision: number; readonly atMs: number }>();
  /** The last revision that each watch has delivered. */
  readonly #watched = new Map<Actor, number>();
  readonly #expired = this.sometimes('a key expires', 1);

  start(): void {
    this.history.onChange((change) => this.#applied(change));
    const restMsMax = pick(this.random, [1_000, 6_000]);
    this.spawn('editor', 2, async (actor) => {
      const steps = [this.#create, this.#replace, this.#delete, this.#touch, this.#putAll, this.#getMany, this.#stream];
      const step = (): Promise<boolean> =>
        pick(this.random, steps)
          .call(this, actor, pick(this.random, keys))
          .then(() => true);
      this.repeat(actor, 'a change of a value', step, restMsMax);
      while (this.phase !== 'stopped' && !actor.isClosing()) {
        await this.attempt(this.#watch(actor));
        await this.rest(actor, 500);
      }
    });
  }

  protected override missing(): string | undefined {
    const last = this.history.changes.at(-1)?.revision ?? 0;
    const target = this.phase === 'stopped' ? last : 0;
    const [lagging] = [...this.#watched].find(([actor, revision]) => actor.process.alive && revision < target) ?? [];
    return lagging && `the watch of ${lagging.id} to deliver revision ${target}`;
  }

  async #create(actor: Actor, key: string): Promise<void> {
    await this.#putIf(actor, key, 0, (value) => actor.space.text.create(key, value, this.limits(actor)));
  }

  async #replace(actor: Actor, key: string): Promise<void> {
    const { text } = actor.space;
    const { revision: ifRevision } = await text.entry(key, this.limits(actor));
    await this.rest(actor, 300);
    await this.#putIf(actor, key, ifRevision, (value) => text.put(key, value, { ...this.limits(actor), ifRevision }));
  }

  async #putIf(actor: Actor, key: string, revision: number, put: (value: string) => Promise<boolean>): Promise<void> {
    const value = this.newId(actor);
    this.#conditions.set(value, revision);
    const wasEqual = this.#staysAt(key, revision);
    const isPut = await put(value);
    const isStored = this.history.changes.some((change) => change.value === value);
    this.expect(isPut === isStored, () => `the conditional write of ${value} returned ${isPut}`);
    this.expect(isPut || !wasEqual(), () => `the write of ${value} was rejected although its condition held`);
    if (!isPut) this.#rejected.add(value);
  }

  async #delete(actor: Actor, key: string): Promise<void> {
    const ifRevision = this.history.changes.findLast((change) => change.key === key && change.value !== undefined);
    if (ifRevision === undefined) return;
    const { revision } = ifRevision;
    this.#deleted.add(revision);
    await this.rest(actor, 300);
    const wasEqual = this.#staysAt(key, revision);
    const isDeleted = await actor.space.text.delete(key, { ...this.limits(actor), ifRevision: revision });
    const isGone = this.history.changes.some(({ value, previous }) => value === undefined && previous === ifRevision);
    this.expect(isDeleted ? isGone : !wasEqual(), () => `the conditional delete of ${key} returned ${isDeleted}`);
  }

  async #touch(actor: Actor, key: string): Promise<void> {
    const [startedMs, before] = [this.nowMs, this.history.live.get(key)];
    const isUnchanged = this.#staysAt(key, before?.revision ?? 0);
    const exists = await actor.space.text.touch(key, { ...this.limits(actor), ttl });
    const after = this.history.live.get(key);
    this.expect(!isUnchanged() || (exists === false && after === undefined), () => `touching ${key} had no effect`);
    // Without another change in between, this version is the result of the touch.
    if (exists && after !== undefined && after.previous === before)
      this.#expiries.set(key, { revision: after.revision, atMs: startedMs + ttl * 1_000 });
  }

  async #putAll(actor: Actor): Promise<void> {
    const entries = keys.map((key) => [key, this.newId(actor)] as const);
    await actor.space.text.putAll(entries, this.limits(actor));
    const lost = entries.find(([, value]) => !this.history.changes.some((change) => change.value === value));
    this.expect(lost === undefined, () => `putAll resolved without writing ${lost?.[0]}`);
  }

  /** Reads more keys than fit in one transaction, while it overwrites them. */
  async #getMany(actor: Actor): Promise<void> {
    const { changes, live } = this.history;
    const state = new Map(keys.map((key) => [key, live.get(key)?.value]));
    const changeCount = changes.length;
    const many = Array.from({ length: 130 }, (_, i) => keys[i % keys.length]!);
    const [found] = await Promise.all([actor.space.text.getMany(many, this.limits(actor)), this.#putAll(actor)]);
    const matches = (): boolean => many.every((key, i) => found[i] === state.get(key));
    for (const { key, value } of changes.slice(changeCount)) if (!matches()) state.set(key, value);
    this.expect(matches(), () => `getMany returned [${[...new Set(found)]}], which was no state during the call`);
  }

  async #stream(actor: Actor): Promise<void> {
    const { truth } = this.context.cluster;
    const prefix = this.history.prefix;
    const found: string[] = [];
    let revision = 0;
    for await (const { kvs, header } of actor.db.kv.getStream(prefix, { prefix: true }, this.limits(actor))) {
      found.push(...kvs.map(({ key, value }) => `${key},${value}`));
      revision ||= header?.revision ?? 0;
    }
    this.expect(revision > 0, () => 'a stream ended without a header');
    const expected = truth.under(prefix, revision);
    this.expect(found.join() === expected.join(), () => `a stream returned [${found}] at revision ${revision}`);
  }

  async #watch(actor: Actor): Promise<void> {
    let next = this.history.changes.length;
    const startRevision = (this.history.changes.at(-1)?.revision ?? this.context.cluster.truth.lastRevision) + 1;
    this.#watched.set(actor, startRevision - 1);
    try {
      for await (const { key, value, revision } of actor.space.text.watch('v/', { startRevision })) {
        const expected = this.history.changes[next++];
        const isRight = expected?.key === key && expected.value === value && expected.revision === revision;
        this.expect(isRight, () => `the watch of ${actor.id} delivered ${key} = ${value} at ${revision} out of turn`);
        this.#watched.set(actor, revision);
      }
    } finally {
      this.#watched.delete(actor);
    }
  }

  /** Returns a function that tells whether `key` has had this mod revision from now until then. */
  #staysAt(key: string, revision: number): () => boolean {
    const { changes, live } = this.history;
    const [count, isEqual] = [changes.length, (live.get(key)?.revision ?? 0) === revision];
    return () => isEqual && !changes.slice(count).some((change) => change.key === key);
  }

  #applied({ key, value, previous }: KeyChange): void {
    if (value === undefined) {
      if (this.#deleted.has(previous!.revision)) return;
      this.#expired();
      const expiry = this.#expiries.get(key);
      const isEarly = this.keepsTtls && expiry?.revision === previous!.revision && this.nowMs < expiry.atMs;
      this.expect(previous!.lease !== 0n && !isEarly, () => `${key} was deleted before its TTL had passed`);
    } else if (value !== previous?.value) {
      const required = this.#conditions.get(value) ?? previous?.revision ?? 0;
      const holds = required === (previous?.revision ?? 0) && !this.#rejected.has(value);
      this.expect(holds, () => `${value} was written although its condition failed`);
    }
  }
}
