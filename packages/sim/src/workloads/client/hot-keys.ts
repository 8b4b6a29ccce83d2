/**
 * Gets of a few keys through every embedded handle, often enough for direct reads, while other
 * handles change them. A get reflects every revision that was applied before it started.
 */
import type { Member } from '@quorate/server';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import { extendLog } from '../application-thread.ts';
import { EmbeddedTopology } from '../topology/embedded-topology.ts';
import { type EmbeddedHandle, threadPercents } from '../topology/hosted-app.ts';
import type { WorkloadType } from '../workload.ts';
import { type Actor, ClientWorkload } from './client-workload.ts';

const keys = ['a', 'b', 'c'];

export const hotKeyTraits: Partial<WorkloadType> = {
  // Clock faults spare the application's thread, whose wall clock would then rule out every direct read.
  excludes: ['remote', 'clock-drift', 'clock-jump'],
  settings: () => ({ localReads: true }),
};

interface Reader {
  /** The keys whose get is in flight. */
  readonly reading: Set<string>;
  /** The last revision that its watch has delivered, the member that ran then, and whether this process ran it. */
  watched?: { readonly revision: number; readonly member: Member | undefined; readonly isOwner: boolean };
}

export class HotKeys extends ClientWorkload {
  readonly #readers = new WeakMap<EmbeddedHandle, Reader>();
  /** The handles on which a get has resolved without any event. With `thread`, that was a direct read. */
  readonly #immediate = new Set<EmbeddedHandle>();
  readonly #hit = this.sometimes('a get is served without crossing threads', 15);
  readonly #attachedHit = this.sometimes('a get is served without crossing processes');

  start(): void {
    const { cluster, scheduler } = this.context;
    if (chance(this.random, 60)) threadPercents.set(cluster, 100);
    const restMsMax = logUniform(this.random, 300, 2_000);
    this.spawn('writer', 2, (actor) => this.repeat(actor, 'a change', () => this.#write(actor), restMsMax));
    // A stale read is most likely right after the first member has applied a change.
    this.history.onRevision(() => scheduler.after(0, () => this.#readEverywhere()));
    const intervalMs = logUniform(this.random, 100, 300);
    const poll = (): void => {
      this.#readEverywhere();
      if (this.phase !== 'stopped') scheduler.after(intervalMs, poll);
    };
    poll();
  }

  /** Requires that gets are immediate again on every handle with a member on its host, also after its member was replaced. */
  override async probe(): Promise<void> {
    this.#immediate.clear();
    await this.context.cluster.waitFor(() => {
      this.#readEverywhere();
      const slow = this.#handles.find((handle) => memberOf(handle) !== undefined && !this.#immediate.has(handle));
      if (slow !== undefined) extendLog(this.context.cluster);
      return slow && `an immediate get through ${slow.id}`;
    });
  }

  get #handles(): EmbeddedHandle[] {
    const apps = this.topology instanceof EmbeddedTopology ? this.topology.apps : [];
    return apps.flatMap(({ handle }) => handle ?? []);
  }

  async #write(actor: Actor): Promise<void> {
    const [{ text }, key] = [actor.space, pick(this.random, keys)];
    if (chance(this.random, 20)) await text.delete(key);
    else await text.put(key, this.newId(actor), chance(this.random, 20) ? { ttl: 1 } : {});
  }

  #readEverywhere(): void {
    for (const handle of this.#handles) {
      const read = (): void => {
        const reader = this.#readers.get(handle) ?? this.#addReader(handle);
        for (const key of keys) if (!reader.reading.has(key)) this.runIn(handle, () => this.#read(handle, reader, key));
      };
      if (!handle.process.isPaused) handle.process.guard(read)();
      // The code that blocks an attached process's event loop can read before it learns of a takeover.
      else if (!handle.app.holdsLock && this.#readers.has(handle)) read();
    }
  }

  #addReader(handle: EmbeddedHandle): Reader {
    const reader: Reader = { reading: new Set() };
    this.#readers.set(handle, reader);
    const watch = async (): Promise<void> => {
      for await (const { revision } of handle.db.text.watch(this.history.prefix))
        reader.watched = { revision, member: memberOf(handle), isOwner: handle.app.holdsLock };
    };
    // A member sends each event immediately, unless a fault, a small window or its budget holds it back.
    if (this.calm !== undefined && this.context.cluster.onBudget === undefined)
      this.runIn(handle, () => this.attempt(watch()));
    return reader;
  }

  async #read(handle: EmbeddedHandle, reader: Reader, key: string): Promise<void> {
    const { cluster, scheduler, tally } = this.context;
    const [floor, eventCount, member] = [cluster.truth.lastRevision, scheduler.eventCount, memberOf(handle)];
    const isWatching = this.calm?.isUndisturbedSince(this.nowMs) === true && reader.watched?.member === member;
    // A simulated socket reorders the messages of different calls.
    const applied = (isWatching && reader.watched?.isOwner && member?.state.store.currentRevision) || 0;
    const sent = this.history.changes.findLast(({ revision }) => revision <= applied)?.revision ?? 0;
    reader.reading.add(key);
    try {
      const [{ text }, fullKey] = [handle.db, this.history.prefix + key];
      // Only the member's own thread lists without a request.
      const lists = handle.app.holdsLock && !handle.app.hasThread && chance(this.random, 30);
      const value = lists ? (await text.map(fullKey)).get(fullKey) : await text.get(fullKey);
      const isCurrent = this.history.valuesSince(key, floor).includes(value);
      this.expect(
        isCurrent,
        () => `stale read: ${handle.id} got ${key} = ${value} after revision ${floor} was applied`,
      );
      const isInOrder = (reader.watched?.revision ?? 0) >= sent;
      this.expect(isInOrder, () => `a get of ${handle.id} overtook the watch event of revision ${sent}`);
      if (scheduler.eventCount !== eventCount) return;
      this.#immediate.add(handle);
      this.#hit(handle.app.hasThread);
      this.#attachedHit(!handle.app.holdsLock);
      tally('immediate gets');
    } catch (error) {
      this.tolerate(error);
    } finally {
      reader.reading.delete(key);
    }
  }
}

function memberOf({ app }: EmbeddedHandle): Member | undefined {
  return app.host.directory.sim.running;
}
