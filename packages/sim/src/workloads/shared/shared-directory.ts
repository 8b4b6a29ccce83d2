/**
 * Three processes share the first member's data directory and increment one counter, while its
 * owner is killed, closed and paused. No call may fail, each increment must count exactly once, and
 * every watch must see each value in turn.
 */
import { isAtLeast } from '@quorate/apply';
import { type Clock, Notifier, silentLogger, sleep } from '@quorate/base';
import { ClosedError, CompactedError } from '@quorate/client';
import { Calls, Services } from '@quorate/client/internal';
import { SharedReplica } from '@quorate/server';
import { appsOf } from '../../apps/sim-apps.ts';
import { SimProcess } from '../../cluster/process.ts';
import { logUniform, pick } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { SimMember } from '../../cluster/sim-member.ts';
import type { FaultContext, FaultType } from '../../faults/injector.ts';
import type { Workload, WorkloadContext, WorkloadType } from '../workload.ts';
import { SharedHost } from './shared-host.ts';

/** The number of increments that each process made. */
type Counter = Readonly<Record<string, number>>;

interface Worker {
  readonly name: string;
  readonly simProcess: SimProcess;
  readonly clock: Clock;
  replica: SharedReplica | undefined;
  /** Closes the handle, or aborts `open`, and then exits. */
  close(): void;
  isClosing: boolean;
  increments: number;
  isIncrementing: boolean;
  /** The highest total that its watch has seen. */
  watched: number;
}

const key = 'shared/counter';
const processCount = 3;
const running = new WeakMap<SimCluster, SharedDirectoryRun>();

/** Declares a fault that hits the owner, or else any process, while calls are in flight. */
function faultOf(name: string, weight: number, inject: (victim: Victim, context: FaultContext) => string): FaultType {
  return {
    name,
    weight,
    inject: (context) => {
      const { cluster, random, injector } = context;
      const run = running.get(cluster)!;
      const { host } = run;
      run.wakeup.notify();
      cluster.scheduler.after(logUniform(random, 1, 50), () => {
        const candidates = run.alive.filter(({ simProcess }) => simProcess === host.holder || !name.endsWith('owner'));
        if (candidates.length === 0 || !injector.isInjecting) return;
        cluster.trace.addFault(inject({ worker: pick(random, candidates), host }, context));
      });
      return 'all sharers start an increment';
    },
  };
}

interface Victim {
  readonly worker: Worker;
  readonly host: SharedHost;
}

function kill({ worker, host }: Victim): string {
  host.kill(worker.simProcess);
  return `${worker.name} is killed`;
}

function close({ worker }: Victim): string {
  worker.simProcess.guard(worker.close)();
  return `${worker.name} closes its handle`;
}

function pause({ worker: { name, simProcess }, host: { sim } }: Victim, { injector, forMs }: FaultContext): string {
  const apply = (): void => {
    if (simProcess === sim.process) sim.conditions.isPaused ||= simProcess.alive;
    else simProcess.setPaused(true);
  };
  injector.hold({ members: [], apply, end: () => simProcess.setPaused(false) }, forMs);
  return `${name} pauses for ${forMs} ms`;
}

export const sharedDirectoryWorkload: WorkloadType = {
  name: 'shared-directory',
  percent: 6,
  needsFixedMembers: true,
  companions: [],
  sizes: [1, 1, 3],
  faults: [
    faultOf('kill-owner', 8, kill),
    faultOf('close-owner', 4, close),
    faultOf('pause-owner', 4, pause),
    faultOf('kill-sharer', 2, kill),
    faultOf('close-sharer', 2, close),
    faultOf('pause-sharer', 2, pause),
  ],
  settings: () => ({ exactlyOnce: 'on', checkpointsInheritedLeases: true }),
  start: (context) => new SharedDirectoryRun(context),
};

class SharedDirectoryRun implements Workload {
  readonly host: SharedHost;
  /** Ends the pause between two increments in every process. */
  readonly wakeup: Notifier = new Notifier();
  readonly #context: WorkloadContext;
  readonly #workers: Worker[] = [];
  /** The increments of each process when its host was healed. */
  #healedAt: Map<Worker, number> | undefined;
  #isStopped = false;

  constructor(context: WorkloadContext) {
    const { cluster, scheduler, random } = context;
    this.#context = context;
    this.host = new SharedHost(cluster.members[0]!, scheduler, random);
    running.set(cluster, this);
    // Makes the client's randomness come from the seed.
    appsOf(cluster);
    for (let i = 0; i < processCount; i++) this.#spawn();
  }

  get alive(): Worker[] {
    return this.#workers.filter(({ simProcess }) => simProcess.alive);
  }

  healed(members: readonly SimMember[]): void {
    if (members.includes(this.host.sim) && this.#hasRequestIds)
      this.#healedAt = new Map(this.alive.map((worker) => [worker, worker.increments]));
  }

  waitingFor(): string | undefined {
    const total = totalOf(this.#counter);
    const isWaiting = (worker: Worker): boolean =>
      this.#isStopped
        ? worker.replica === undefined || worker.isClosing || worker.isIncrementing || worker.watched < total
        : worker.increments === this.#healedAt?.get(worker);
    return this.alive.find(isWaiting)?.name.concat(' to make progress');
  }

  stop(): void {
    this.#isStopped = true;
  }

  check(): string[] {
    const counter = this.#counter;
    return this.#workers.flatMap(({ name, increments, isIncrementing }) => {
      const stored = counter[name] ?? 0;
      // A process may have died with an increment in flight.
      const isRight = stored === increments || (isIncrementing && stored === increments + 1);
      return isRight ? [] : [`${name} made ${increments} increments, but the counter has ${stored}`];
    });
  }

  get #counter(): Counter {
    const { truth } = this.#context.cluster;
    return JSON.parse(String(truth.recordAt(key, truth.lastRevision)?.value ?? '{}'));
  }

  /** Until all members have been connected once, an interrupted write has an unknown outcome. */
  get #hasRequestIds(): boolean {
    const version = this.host.sim.serving?.state.members.neededVersion;
    return version !== undefined && isAtLeast(version, '0.10.0');
  }

  #spawn(): void {
    const { scheduler, random } = this.#context;
    const { host } = this;
    const fail = (error: unknown): void => {
      if (simProcess === host.sim.process) host.sim.fail(error, simProcess);
      else if (simProcess.alive) scheduler.fail(new Error(`${worker.name} failed: ${String(error)}`, { cause: error }));
    };
    const simProcess: SimProcess = new SimProcess(scheduler, fail);
    const closing = new AbortController();
    const worker: Worker = {
      name: `sharer${this.#workers.length + 1}`,
      simProcess,
      clock: host.sim.clock.forProcess(simProcess.guard),
      replica: undefined,
      close: () => {
        worker.isClosing = true;
        closing.abort();
      },
      isClosing: false,
      increments: 0,
      isIncrementing: false,
      watched: 0,
    };
    this.#workers.push(worker);
    simProcess.onDeath(() => scheduler.after(logUniform(random, 10, 1_000), () => this.#spawn()));
    this.#main(worker, closing.signal, fail).catch((error: unknown) => {
      if (worker.replica === undefined && worker.isClosing) host.kill(simProcess);
      else if (!(worker.isClosing && error instanceof ClosedError)) fail(error);
    });
  }

  async #main(worker: Worker, closing: AbortSignal, onFatal: (error: unknown) => void): Promise<void> {
    const { clock, simProcess } = worker;
    const { random } = this.#context;
    const directory = this.host.directoryFor(simProcess, clock);
    const reporting = { logger: silentLogger, notices: silentLogger, broken: new AbortController().signal, onFatal };
    const options = { ...reporting, clock, directory, settings: {}, requiredSettings: [] };
    const replica = await SharedReplica.start(options, closing);
    worker.replica = replica;
    const caller = Calls.embedded(replica.channel, { clock, random });
    closing.addEventListener('abort', () => {
      caller.close();
      replica.close().then(() => this.host.kill(simProcess), onFatal);
    });
    const db = new Services(caller);
    await Promise.all([this.#increment(db, worker), this.#watch(db, worker)]);
  }

  async #increment(db: Services, worker: Worker): Promise<void> {
    const { name, clock } = worker;
    const { random, tally } = this.#context;
    const plusOne = (counter: Counter = {}): Counter => ({ ...counter, [name]: (counter[name] ?? 0) + 1 });
    while (!this.#hasRequestIds && !this.#isStopped) await sleep(clock, 50);
    while (!this.#isStopped) {
      worker.isIncrementing = true;
      const counter = await db.json.update<Counter>(key, plusOne, { timeoutMs: Number.POSITIVE_INFINITY });
      worker.isIncrementing = false;
      if (counter[name] !== ++worker.increments)
        throw new Error(`increment ${worker.increments} of ${name} counted as number ${counter[name]}`);
      const owners = this.alive.filter(({ replica }) => replica?.isOwner === true);
      if (owners.length > 1) throw new Error(`${owners.map((owner) => owner.name).join(' and ')} are both owners`);
      tally('increments in a shared directory');
      await Promise.race([sleep(clock, logUniform(random, 10, 3_000)), this.wakeup.wait().then(() => sleep(clock, 0))]);
    }
  }

  async #watch(db: Services, worker: Worker): Promise<void> {
    while (!worker.isClosing) {
      const { kvs, header } = await db.kv.get(key, {}, { timeoutMs: Number.POSITIVE_INFINITY });
      worker.watched = totalOf(JSON.parse(String(kvs[0]?.value ?? '{}')));
      try {
        for await (const update of db.watch(key, { startRevision: header!.revision + 1 })) {
          for (const { kv } of update.kind === 'events' ? update.events : []) {
            const total = totalOf(JSON.parse(String(kv!.value)));
            if (total !== ++worker.watched) throw new Error(`a watch saw ${total} after ${worker.watched - 1}`);
          }
        }
        if (!worker.isClosing) throw new Error('a watch ended');
      } catch (error) {
        if (!(error instanceof CompactedError)) throw error;
      }
    }
  }
}

function totalOf(counter: Counter): number {
  return Object.values(counter).reduce((sum, count) => sum + count, 0);
}
