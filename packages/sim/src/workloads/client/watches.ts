/**
 * Watches, followed maps and scans. A watch delivers every revision of its keys once, in order and
 * complete, across broken streams. A map catches up with the store, even after a compaction.
 */
import {
  CompactedError,
  EventType,
  type LiveMap,
  op,
  StoreReplacedError,
  type WatchEvent,
  type WatchOptions,
  type WatchUpdate,
} from '@quorate/client';
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import { Aborted, type Actor, ClientWorkload, promptMs } from './client-workload.ts';
import type { KeyChange } from './key-history.ts';

interface OpenWatch {
  readonly actor: Actor;
  readonly key: string;
  readonly options: WatchOptions;
  readonly readMsMax: number;
  /** All events up to this revision have been delivered. Undefined until the watch is created. */
  revision: number | undefined;
}

const keys = ['k/0', 'k/1', 'k/2', 'k/3', 'k/4'];

export class Watches extends ClientWorkload {
  readonly #watches = new Set<OpenWatch>();
  readonly #maps = new Map<LiveMap<string>, Actor>();
  readonly #compacted = this.sometimes('a watch fails after a compaction', 10);
  #acknowledged = 0;
  /** The first write that started after the healing. A member that was isolated then cannot have it. */
  #healedWriteRevision: number | undefined;

  start(): void {
    this.compactOften(70);
    this.history.onRevision(([{ revision } = { revision: 0 }]) => {
      const watches = [...this.#watches].filter((watch) => watch.readMsMax === 0 && watch.revision !== undefined);
      const isBehind = (watch: OpenWatch): boolean =>
        watch.actor.process.alive && this.#watches.has(watch) && this.#expected(watch, revision).length > 0;
      this.expectWithin(promptMs, () => !watches.some(isBehind), `delivering revision ${revision}`);
    });
    this.spawn('writer', 1, (actor) => this.repeat(actor, 'a write', () => this.#write(actor), 700), true);
    this.spawn('watcher', 2, (actor) => {
      for (let i = 0; i < 3; i++) this.runIn(actor, () => this.#keepWatching(actor));
      this.runIn(actor, () => this.#follow(actor));
      this.repeat(actor, 'a scan', () => this.#scan(actor), 4_000);
    });
  }

  protected override missing(): string | undefined {
    // While writes continue, readers must catch up with the first one after the healing.
    const target =
      this.phase === 'stopped' ? Number.POSITIVE_INFINITY : (this.#healedWriteRevision ?? this.healedRevision);
    for (const watch of this.#watches) {
      if (!watch.actor.process.alive) continue;
      if (watch.revision === undefined) return `a watch of ${watch.actor.id} to be created`;
      const [next] = this.#expected(watch, target);
      if (next !== undefined) return `a watch of ${watch.actor.id} to deliver revision ${next.revision}`;
    }
    for (const [map, { id, process: simProcess }] of this.#maps) {
      const stale = simProcess.alive ? this.#staleKey(map, target) : undefined;
      if (stale !== undefined) return `the map of ${id} to update ${stale}`;
    }
    return undefined;
  }

  async #write(actor: Actor): Promise<void> {
    const success = shuffled(this.random, keys)
      .slice(0, pick(this.random, [1, 1, 2, 4]))
      .map((key) => (chance(this.random, 25) ? op.delete(key) : op.put(key, this.newId(actor))));
    const isHealed = this.phase === 'healed';
    const { header } = await actor.space.kv.txn({ success }, { timeoutMs: 1_000 });
    if (isHealed) this.#healedWriteRevision ??= header.revision;
    this.#acknowledged = Math.max(this.#acknowledged, header.revision);
  }

  async #keepWatching(actor: Actor): Promise<void> {
    while (this.phase !== 'stopped') {
      await this.rest(actor, 1_000);
      await this.attempt(this.#watch(actor));
    }
  }

  async #watch(actor: Actor): Promise<void> {
    const { random } = this;
    const abort = new AbortController();
    const prefix = chance(random, 60);
    const filter = random.below(8);
    const startRevision = chance(random, 40) ? Math.max(1, this.#acknowledged + 1 - random.below(20)) : 0;
    const options: WatchOptions = {
      prefix,
      startRevision,
      prevKv: chance(random, 30),
      noPut: filter === 0,
      noDelete: filter === 1,
      progressNotify: chance(random, 40),
      requireLeader: this.calm === undefined && chance(random, 25),
      signal: abort.signal,
      ...(chance(random, 30) && { bufferBytesMax: logUniform(random, 1, 4_000) }),
    };
    const key = prefix ? 'k/' : pick(random, keys);
    const readMsMax = pick(random, [0, 0, 300]);
    const revision = startRevision === 0 ? undefined : startRevision - 1;
    const watch: OpenWatch = { actor, key, options, readMsMax, revision };
    if (this.phase === 'faults' && chance(random, 20)) actor.space.watch(pick(random, keys)).cancel();
    const watcher = actor.space.watch(key, options);
    this.#watches.add(watch);
    actor.clock.after(logUniform(random, 200, 15_000), () => {
      if (this.phase === 'faults') abort.abort(new Aborted());
    });
    try {
      const created = await this.promptly(promptMs, 'creating a watch', watcher.created);
      watch.revision ??= created.revision;
      if (this.phase === 'faults' && this.calm === undefined && chance(random, 15))
        this.strike(actor, 'is disconnected', 1 + random.below(1_500));
      for await (const update of watcher) {
        this.#checkUpdate(watch, update);
        if (update.kind === 'events' && chance(random, 10)) watcher.requestProgress();
        if (readMsMax > 0) await this.rest(actor, readMsMax);
      }
      this.expect(actor.isClosing(), () => `a watch of ${actor.id} ended without an error`);
    } catch (error) {
      this.expect(!(error instanceof StoreReplacedError), () => `${actor.id} was told that ${error}`);
      this.#compacted(error instanceof CompactedError);
      const isWrong = error instanceof CompactedError && error.compactRevision <= (watch.revision ?? 0);
      this.expect(!isWrong, () => `a watch of ${actor.id} failed for a compaction before revision ${watch.revision}`);
      throw error;
    } finally {
      this.#watches.delete(watch);
    }
  }

  #checkUpdate(watch: OpenWatch, update: WatchUpdate): void {
    const events = update.kind === 'events' ? update.events : [];
    const revision = events.at(-1)?.kv.modRevision ?? update.header.revision;
    const actual = events.map(describeEvent).join(', ');
    const changes = this.#expected(watch, revision);
    const expected = changes.map(({ key, value, revision }) => describe(key, value, revision)).join(', ');
    const where = (): string => `after revision ${watch.revision}, a watch of ${watch.actor.id} on ${watch.key}`;
    this.expect(actual === expected, () => `${where()} got [${actual}] up to ${revision} instead of [${expected}]`);
    // A compaction may have removed the previous version.
    const hasWrongPrevious = events.some(
      ({ prevKv }, i) => prevKv && String(prevKv.value) !== changes[i]?.previous?.value,
    );
    this.expect(!hasWrongPrevious, () => `${where()} got a wrong previous value`);
    watch.revision = Math.max(watch.revision!, revision);
    this.context.tally('client watch events', events.length);
  }

  /** Returns the undelivered changes up to `upTo`. */
  #expected({ key, options, revision }: OpenWatch, upTo: number): KeyChange[] {
    return this.history.changes.filter(
      (change) =>
        change.revision > revision! &&
        change.revision <= upTo &&
        change.key.startsWith(key) &&
        !(change.value === undefined ? options.noDelete : options.noPut),
    );
  }

  async #follow(actor: Actor): Promise<void> {
    /** The contents according to `onChange`, once the initial ones are known. */
    let notified: Map<string, string> | undefined;
    const revisions = new Map<string, number>();
    const floor = this.#acknowledged;
    const map = await actor.space.text.follow('k/', {
      timeoutMs: Number.POSITIVE_INFINITY,
      onProblem: this.onProblem,
      onChange: ({ key, value, previous }) => {
        const isNext = notified === undefined || notified.get(key) === previous;
        this.expect(isNext, () => `${actor.id} missed a change of ${key}`);
        if (value === undefined) return void notified?.delete(key);
        notified?.set(key, value);
        const revision = this.history.changes.findLast((change) => change.value === value)!.revision;
        this.expect(revision >= (revisions.get(key) ?? 0), () => `${key} went backward in the map of ${actor.id}`);
        revisions.set(key, revision);
      },
    });
    notified = new Map(map);
    this.#maps.set(map, actor);
    this.#checkMap(actor, map, floor);
    this.repeat(actor, 'syncing a map', () => this.#sync(actor, map), pick(this.random, [1_000, 10_000]));
  }

  async #sync(actor: Actor, map: LiveMap<string>): Promise<boolean> {
    const acknowledged = this.#acknowledged;
    if (actor.isClosing()) return false;
    await this.promptly(2 * promptMs, 'syncing a map', map.sync(this.limits(actor))).catch((error: unknown) => {
      throw actor.isClosing() && error === map.done.reason ? new Aborted() : error;
    });
    this.#checkMap(actor, map, acknowledged);
    return true;
  }

  async #scan(actor: Actor): Promise<void> {
    const floor = this.#acknowledged;
    const found = await actor.space.text.map('k/', { ...this.limits(actor), pageKeys: 1 + this.random.below(3) });
    const later = this.history.changes.map(({ revision }) => revision).filter((revision) => revision > floor);
    const isSnapshot = [floor, ...later].some((revision) =>
      keys.every((key) => this.history.valuesSince(key, revision)[0] === found.get(key)),
    );
    this.expect(isSnapshot, () => `a scan of ${actor.id} returned no state at or after revision ${floor}`);
  }

  #checkMap(actor: Actor, map: LiveMap<string>, revision: number): void {
    const stale = this.#staleKey(map, revision);
    this.expect(stale === undefined, () => `in the map of ${actor.id}, ${stale} is older than revision ${revision}`);
  }

  #staleKey(map: LiveMap<string>, revision: number): string | undefined {
    return keys.find((key) => !this.history.valuesSince(key, revision).includes(map.get(key)));
  }
}

function describeEvent({ type, kv }: WatchEvent): string {
  return describe(String(kv.key), type === EventType.PUT ? String(kv.value) : undefined, kv.modRevision);
}

function describe(key: string, value: string | undefined, revision: number): string {
  return `${key} ${value === undefined ? 'deleted' : `= ${value}`} at ${revision}`;
}
