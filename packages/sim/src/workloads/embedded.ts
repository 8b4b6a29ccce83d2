/**
 * Every host runs an application with a plain `open()`: a member of a static cluster, or a
 * standalone one. Its callers overwrite their buffers as soon as each call returns, and compare
 * every result with the reference history.
 */
import { exactlyOnceWrites, isAtLeast } from '@quorate/apply';
import { type Clock, silentLogger, sleep } from '@quorate/base';
import { type CallOptions, ClosedError, KvError, RpcError } from '@quorate/client';
import { openOn, type Quorate } from 'quorate/internal';
import { simPlatform } from '../apps/sim-platform.ts';
import { chance, logUniform, pick } from '../cluster/random.ts';
import type { Program, ProgramHost, SimMember } from '../cluster/sim-member.ts';
import { expectEqual } from './exactly-once.ts';
import type { Workload, WorkloadContext, WorkloadType } from './workload.ts';

export const embeddedWorkload: WorkloadType = {
  name: 'embedded',
  percent: 6,
  needsFixedMembers: true,
  companions: [],
  sizes: [1, 3, 3, 3, 5],
  settings: () => ({ exactlyOnce: 'on' }),
  start: (context) => new EmbeddedWorkload(context),
};

const prefix = 'embedded/';
const keys = ['a', 'b', 'c'].map((name) => prefix + name);
const unbounded: CallOptions = { timeoutMs: Number.POSITIVE_INFINITY };
const callOptions = [undefined, undefined, unbounded, { timeoutMs: 300 }, { retry: 'never' }] as const;

class EmbeddedWorkload implements Workload {
  readonly #context: WorkloadContext;
  readonly #isStandalone: boolean;
  /** Whether the callers wait until the cluster offers sessions, or the faults end. */
  #waitsForSessions: boolean;
  /** Values whose caller was told that they were not sent. */
  readonly #unsent: string[] = [];
  /** The callers that have not stopped yet. */
  readonly #callers = new Set<{ readonly sim: SimMember; readonly host: ProgramHost }>();
  /** The healed hosts on which a write and a read have yet to succeed. */
  #unserved = new Set<SimMember>();
  /** The handles that may lack a session, because they wrote before their cluster offered any. */
  readonly #withoutSession = new WeakSet<Quorate>();
  /** The highest revision that any caller has seen. */
  #revision = 0;
  #writeCount = 0;
  #isStopped = false;

  constructor(context: WorkloadContext) {
    const { cluster, random } = context;
    this.#context = context;
    this.#isStandalone = cluster.members.length === 1 && chance(random, 70);
    this.#waitsForSessions = !this.#isStandalone && chance(random, 75);
    cluster.truth.expectUniqueValues(prefix);
    for (const [i, { config }] of cluster.members.entries()) {
      cluster.members[i] = cluster.createMember(config, { program: (host) => this.#open(cluster.members[i]!, host) });
    }
  }

  healed(members: readonly SimMember[]): void {
    this.#unserved = new Set(members);
    this.#waitsForSessions = false;
  }

  waitingFor(): string | undefined {
    const running = [...this.#callers].filter(({ host }) => host.process.alive).map(({ sim }) => sim);
    const [waiting] = this.#isStopped ? running : this.#unserved;
    return waiting && `the calls of ${waiting.name}`;
  }

  stop(): void {
    this.#isStopped = true;
  }

  check(): string[] {
    const { truth } = this.#context.cluster;
    return this.#unsent.filter((value) => truth.revisionOf(value)).map((value) => `unsent ${value} was written`);
  }

  #open(sim: SimMember, host: ProgramHost): Program {
    const { cluster, random } = this.#context;
    const platform = simPlatform({ cluster, sim, host, ports: new Map(), resolve: () => [], onMember: () => {} });
    const members = Object.fromEntries(sim.config.initialCluster.map(({ name, peerUrls }) => [name, peerUrls]));
    const options = { name: sim.name, dataDir: 'data', logger: silentLogger, onFatal: host.fail };
    const opened = openOn(platform, this.#isStandalone ? options : { ...options, cluster: { members } });
    const callers = Array.from({ length: 1 + random.below(3) }, () => ({ sim, host }));
    for (const caller of callers) {
      this.#callers.add(caller);
      const stopped = opened.then((db) => this.#callUntilStopped(sim, db, platform.clock));
      stopped.then(() => this.#callers.delete(caller), host.fail);
    }
    // A signal during `open()` is handled once it has resolved.
    return { stop: async () => await (await opened).close() };
  }

  async #callUntilStopped(sim: SimMember, db: Quorate, clock: Clock): Promise<void> {
    const { random, tally } = this.#context;
    while (!this.#isStopped) {
      await sleep(clock, logUniform(random, 20, 1_000));
      const version = sim.serving?.state.members.neededVersion;
      const offersSessions = version !== undefined && isAtLeast(version, exactlyOnceWrites.since);
      if (!offersSessions && this.#waitsForSessions) continue;
      if (!offersSessions || this.#isStandalone) this.#withoutSession.add(db);
      const call = pick(random, callOptions);
      const writes = Array.from({ length: pick(random, [1, 1, 8]) }, () => this.#put(db, call));
      const results = await Promise.allSettled([...writes, this.#get(db, call)]);
      const errors = results.flatMap((result) => (result.status === 'rejected' ? [result.reason] : []));
      for (const error of errors) if (!(error instanceof KvError || error instanceof RpcError)) throw error;
      if (errors.some((error) => error instanceof ClosedError)) return;
      if (errors.length === 0) this.#unserved.delete(sim);
      tally(this.#withoutSession.has(db) ? 'embedded calls' : 'embedded calls with a session', results.length);
    }
  }

  async #put(db: Quorate, call: CallOptions | undefined): Promise<void> {
    const { cluster, random } = this.#context;
    const [key, value] = [pick(random, keys), `value ${++this.#writeCount}`];
    try {
      const { revision } = (await overwriting([key, value], (k, v) => db.kv.put(k!, v!, {}, call))).header;
      expectEqual(`${key} at revision ${revision}`, { value, modRevision: revision }, cluster.truth.at(key, revision));
      this.#revision = Math.max(this.#revision, revision);
    } catch (error) {
      if (error instanceof RpcError && !error.sent) this.#unsent.push(value);
      // A write with a request ID and no deadline is retried until its outcome is known.
      else if (call === unbounded && !this.#withoutSession.has(db) && !(error instanceof ClosedError))
        throw new Error(`the write of ${value} failed: ${error}`, { cause: error });
      throw error;
    }
  }

  async #get(db: Quorate, call: CallOptions | undefined): Promise<void> {
    const { cluster, random } = this.#context;
    const [key, seen] = [pick(random, keys), this.#revision];
    const { header, kvs } = await overwriting([key], (bytes) => db.kv.get(bytes!, {}, call));
    const { revision } = header;
    if (revision < seen) throw new Error(`a read returned revision ${revision} after a caller had seen ${seen}`);
    const [found] = kvs.map(({ value, modRevision }) => ({ value: String(value), modRevision }));
    expectEqual(`${key} at revision ${revision}`, found, cluster.truth.at(key, revision));
    this.#revision = Math.max(this.#revision, revision);
  }
}

/** Passes `texts` to `call` as buffers, and overwrites them as soon as it returns. */
function overwriting<Result>(texts: readonly string[], call: (...buffers: Buffer[]) => Result): Result {
  const buffers = texts.map((text) => Buffer.from(text));
  const result = call(...buffers);
  for (const buffer of buffers) buffer.fill('x');
  return result;
}
