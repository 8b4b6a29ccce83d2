/**
 * The production read cache of an application whose member has a thread. It can read at any moment
 * of the member: within a Raft turn, during a pause, and after it has stopped or died, until it restarts.
 */
import type { Random } from '@quorate/base';
import { type AttemptListener, valuesOnlyHeader } from '@quorate/client/internal';
import { type KeyValue, type RangeResponse, services } from '@quorate/proto';
import { type Member, OwnMetadata, ReadBursts, ReadCache } from '@quorate/server';
import type { SimProcess } from '../cluster/process.ts';
import { logUniform, pick } from '../cluster/random.ts';
import { probe } from '../cluster/requests.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';

const { range } = services.kv.methods;
const attempt = { timeoutMs: undefined, signal: undefined, metadata: { [valuesOnlyHeader]: 'true' } };
export const valuesOnly: OwnMetadata = new OwnMetadata(attempt.metadata);
const never = new Promise<never>(() => {});
/** The responses to misses only fill the cache. */
const listener: AttemptListener = { decode: () => {}, succeeded: () => {}, failed: () => never };

/** Appends an entry, because the effects of a replaced tail prevent hits until the log has passed its end. */
export function extendLog(cluster: SimCluster): void {
  void cluster.requests.send(cluster.leader() ?? cluster.members[0]!, services.kv.methods.deleteRange, probe);
}

export class ApplicationThread {
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #host: SimMember;
  readonly #process: SimProcess;
  readonly #cache: ReadCache;
  readonly #paddingBytesMax: number;
  /** The keys whose miss is in flight. One each is enough, and spares a slow member. */
  readonly #missing = new Set<string>();
  #miss: AttemptListener | undefined;

  constructor(cluster: SimCluster, random: Random, host: SimMember, member: Member) {
    this.#cluster = cluster;
    this.#random = random;
    this.#host = host;
    this.#process = host.process!;
    const { indexes } = member.hostReadCache({ hasThread: true, methods: { countCached: () => {} } });
    this.#paddingBytesMax = Math.min(2_000, Math.ceil(indexes.capacityBytes / 60));
    const originMs = pick(random, [-1, 1]) * logUniform(random, 1, 100_000);
    const clock = { ...host.clock.forProcess((run) => run), nowMs: () => host.clock.nowMs - originMs };
    const call: ReadCache['call'] = (_path, _request, _attempt, miss) => {
      this.#miss = miss;
      return never;
    };
    const bursts = new ReadBursts(clock);
    this.#cache = new ReadCache({ clock, channel: { call }, indexes, bursts, allocate: Buffer.alloc, onHit: () => {} });
  }

  /** Resolves with the record of a hit. Returns undefined for a miss, which is sent only if `fills` is set. */
  get(key: string, fills: boolean): Promise<KeyValue | undefined> | undefined {
    if (this.#host.process !== this.#process || this.#host.clock.isSuspended) return undefined;
    const request = range.request.create({ key: Buffer.from(key) });
    const response = this.#cache.call(range.path, range.request.encode(request), attempt, listener);
    if (response !== never) return response.then((hit) => (hit as RangeResponse).kvs[0]);
    if (fills && !this.#missing.has(key)) this.#cluster.spawn(this.#send(key, this.#miss!));
    return undefined;
  }

  async #send(key: string, miss: AttemptListener): Promise<void> {
    const { requests, scheduler } = this.#cluster;
    this.#missing.add(key);
    const { response } = await requests.send(this.#host, range, { key: Buffer.from(key) }, valuesOnly);
    await scheduler.sleep(logUniform(this.#random, 1, 100) - 1);
    this.#missing.delete(key);
    if (response === undefined) return;
    // Large records make the ring grow and wrap, and some exceed the limit of an entry.
    for (const kv of response.kvs) kv.value = Buffer.alloc(this.#random.below(this.#paddingBytesMax), kv.modRevision);
    miss.succeeded(response);
  }
}
