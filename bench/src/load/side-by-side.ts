/**
 * Runs workloads against etcd and kvd on the same disk, alternating in one-second turns. The
 * waiting server is suspended so that it uses no resources. A shared host's speed can double from
 * one minute to the next, but rarely changes much within two seconds.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { diskBytesOf } from '../common/processes.ts';
import type { LoadResult, LoadTask, Turn } from '../generator/generator.ts';
import { LoadProcess } from '../generator/load-process.ts';
import type { Operation } from '../generator/requests.ts';
import { openWatchers, type Watchers } from '../generator/watchers.ts';
import { makeCertificate } from '../servers/certificate.ts';
import { Cluster } from '../servers/cluster.ts';
import { findEtcd, type Kind, versionOf } from '../servers/programs.ts';
import { tokenOfUser } from '../servers/users.ts';
import { ThreadTimes } from './thread-times.ts';

/** A workload: the operation, the concurrency, the value size and the number of watches. */
export interface Load {
  readonly operation: Operation;
  readonly callers: number;
  /** Whether callers connect to the leader, to one follower, or evenly to all members. */
  readonly over: 'leader' | 'follower' | 'all';
  readonly valueBytes: number;
  /** Number of open watches. They watch idle keys, except in `kubernetes` and `watch`. */
  readonly watchers: number;
}

/** The workloads to run on a cluster of one size. */
export interface Plan {
  readonly members: number;
  readonly loads: readonly Load[];
}

/** One measurement of one server. */
export interface Sample extends LoadResult, Load {
  readonly kind: Kind;
  readonly members: number;
  /** CPU microseconds per operation, summed over all members. */
  readonly cpuMicrosPerOperation: number;
  /** CPU microseconds per operation of the busiest member and the busiest thread. */
  readonly memberMicrosPerOperation: number;
  readonly threadMicrosPerOperation: number;
  /** Total resident memory of all members at the end of the workload. */
  readonly residentBytes: number;
  readonly diskBytes: number;
}

export interface Settings {
  readonly kinds: readonly Kind[];
  /** Number of repetitions of each workload. Single-caller puts get {@link extraSequentialRounds} more. */
  readonly rounds: number;
  /** Number of one-second turns per server and workload. */
  readonly seconds: number;
  /** Parent directory of the servers' data directories. */
  readonly directory: string;
  /** Enables authentication. Callers send a user's token. */
  readonly withUsers?: boolean;
  /** Enables mutual TLS for members and callers. */
  readonly withTls?: boolean;
  /** Starts new servers for each workload and measures it in a single turn, without a warm-up. */
  readonly isCold?: boolean;
  /** Command that starts an alternative load generator. */
  readonly generator?: readonly string[] | undefined;
}

/**
 * The initial warm-up workload for a new server. Each workload also gets its own warm-up, because
 * kvd is JIT-compiled and one caller exercises different code paths than a hundred.
 */
export const firstLoad: Load = { operation: 'put', callers: 100, over: 'leader', valueBytes: 256, watchers: 0 };
export const warmUpMs = 5_000;
/** A shorter warm-up suffices when many callers hit a server that has already handled load. */
const concurrentWarmUpMs = 2_000;
/** The ramp-up excludes leftover work from the previous turn and the burst as all callers start. */
const measuredTurn: Turn = { runInMs: 150, measuredMs: 1_000 };
const warmingTurn: Turn = { runInMs: 1_000, measuredMs: 0 };
/** This exceeds the longest suspension between turns, so that suspending causes no elections. */
const electionTimeoutMs = 5_000;
/**
 * Time for the slowest follower to finish its last write. If it were suspended during the write, it
 * would take the suspension for a disk stall.
 */
const settleMs = 20;
/**
 * Extra rounds for single-caller puts, which vary most because no concurrency hides their waits.
 */
const extraSequentialRounds = 2;
const callersPerConnection = 10;
const keyCount = 10_000;
export const basePorts = { kvd: 23_790, etcd: 24_790 } as const;

/** Returns every combination of the comma-separated values of these command-line options. */
export function combineLoads(lists: Record<'over' | 'operations' | 'values' | 'watchers' | 'callers', string>): Load[] {
  const numbers = (list: string): number[] => list.split(',').map(Number);
  return (lists.over.split(',') as Load['over'][]).flatMap((over) =>
    (lists.operations.split(',') as Operation[]).flatMap((operation) =>
      numbers(lists.values).flatMap((valueBytes) =>
        numbers(lists.watchers).flatMap((watchers) =>
          numbers(lists.callers).map((callers) => ({ operation, callers, over, valueBytes, watchers })),
        ),
      ),
    ),
  );
}

/** Returns the servers to measure: `only` if given, otherwise etcd (if installed) and kvd. */
export function serversToCompare(only: string | undefined): Kind[] {
  if (only !== undefined) return [only as Kind];
  return findEtcd() === undefined ? ['kvd'] : ['etcd', 'kvd'];
}

/**
 * Measures `plan` on new servers in each round, and records each server's version in `versions`.
 */
export async function measurePlan(plan: Plan, settings: Settings, versions: Map<Kind, string>): Promise<Sample[]> {
  const samples: Sample[] = [];
  for (let round = 0; ; round++) {
    const loads = plan.loads.filter(
      (load) => round < settings.rounds + (isSequentialPut(load) ? extraSequentialRounds : 0),
    );
    if (loads.length === 0) return samples;
    for (const group of settings.isCold === true ? loads.map((load) => [load]) : [loads]) {
      samples.push(...(await measureOnNewServers({ members: plan.members, loads: group }, settings, versions)));
    }
  }
}

/**
 * Measures `loads` on running servers. Returns, for each load, one sample per server. With `isCold`,
 * there is no warm-up, so the turns are the servers' first seconds under load.
 */
export async function compareServers(
  servers: readonly Cluster[],
  loads: readonly Load[],
  { seconds, generator, isCold = false }: Pick<Settings, 'seconds' | 'generator' | 'isCold'>,
): Promise<Omit<Sample, 'members'>[][]> {
  const callers: Callers = { tokens: new Map(), generator };
  const schedule = isCold
    ? { warmingMs: 0, turns: Array(seconds).fill({ ...measuredTurn, runInMs: 0 }) }
    : { warmingMs: concurrentWarmUpMs, turns: Array(seconds).fill(measuredTurn) };
  const samples = [];
  for (const server of servers) server.suspend();
  if (!isCold) await measure(servers, callers, firstLoad, { warmingMs: warmUpMs, turns: [] });
  for (const load of loads) {
    samples.push((await measure(servers, callers, load, schedule)).map((findings) => ({ ...findings, ...load })));
  }
  return samples;
}

/**
 * Starts a cluster of each build for every round and runs {@link compareServers}. Returns the
 * samples by load, build and round. The order of the builds rotates, because a server inherits the
 * disk activity of the one before it.
 */
export async function compareNewServers(
  builds: readonly { readonly kind: Kind; readonly port: number; readonly program?: string }[],
  { members, loads }: Plan,
  settings: Pick<Settings, 'rounds' | 'seconds' | 'directory' | 'isCold' | 'withTls' | 'generator'>,
): Promise<Sample[][][]> {
  const certificate = settings.withTls ? makeCertificate(join(settings.directory, 'certificate')) : undefined;
  const samples = new Map(loads.map((load) => [load, builds.map((): Sample[] => [])]));
  for (let round = 0; round < settings.rounds; round++) {
    const order = builds.map((_, i) => (i + round) % builds.length);
    for (const group of settings.isCold === true ? loads.map((load) => [load]) : [loads]) {
      const servers: Cluster[] = [];
      try {
        for (const { kind, port, program } of order.map((build) => builds[build]!)) {
          const directory = join(settings.directory, `${kind}-${port}`);
          servers.push(
            await Cluster.start({ kind, size: members, directory, port, electionTimeoutMs, program, certificate }),
          );
        }
        for (const [i, perBuild] of (await compareServers(servers, group, settings)).entries()) {
          for (const [position, sample] of perBuild.entries())
            samples.get(group[i]!)![order[position]!]!.push({ ...sample, members });
        }
      } finally {
        await Promise.all(servers.map((server) => server.stop()));
      }
    }
  }
  return [...samples.values()];
}

async function measureOnNewServers(
  { members, loads }: Plan,
  settings: Settings,
  versions: Map<Kind, string>,
): Promise<Sample[]> {
  const { kinds, directory, withTls = false, withUsers = false, isCold = false, seconds } = settings;
  const samples: Sample[] = [];
  const servers: Cluster[] = [];
  const callers: Callers = { tokens: new Map(), generator: settings.generator };
  const certificate = withTls ? makeCertificate(join(directory, 'certificate')) : undefined;
  try {
    for (const kind of kinds) {
      const options = { electionTimeoutMs, certificate };
      servers.push(
        await Cluster.start({
          kind,
          size: members,
          directory: join(directory, kind),
          port: basePorts[kind],
          ...options,
        }),
      );
    }
    for (const { options } of servers) versions.set(options.kind, versionOf(options.kind));
    if (withUsers) for (const server of servers) callers.tokens.set(server, await tokenOfUser(server));
    for (const server of servers) server.suspend();
    if (!isCold) await measure(servers, callers, firstLoad, { warmingMs: warmUpMs, turns: [] });
    let { valueBytes } = firstLoad;
    for (const load of loads) {
      if (!isCold && isRead(load) && load.valueBytes !== valueBytes) await fill(servers, callers, load.valueBytes);
      ({ valueBytes } = load);
      const schedule = isCold
        ? { warmingMs: 0, turns: [{ runInMs: 0, measuredMs: seconds * 1_000 }] }
        : { warmingMs: load.callers === 1 ? warmUpMs : concurrentWarmUpMs, turns: Array(seconds).fill(measuredTurn) };
      for (const findings of await measure(servers, callers, load, schedule)) {
        const sample = { ...findings, ...load, members };
        samples.push(sample);
        process.stderr.write(`${describe(sample)}\n`);
      }
    }
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
  }
  return samples;
}

function isSequentialPut({ callers, operation }: Load): boolean {
  return callers === 1 && operation === 'put';
}

function isRead({ operation }: Load): boolean {
  return operation === 'range' || operation === 'serializable-range';
}

function describe(sample: Sample): string {
  const { kind, members, operation, callers, over, valueBytes, watchers } = sample;
  return (
    `${kind} ${members} members ${operation} ${callers} callers over ${over} ${valueBytes} B ${watchers} watchers: ` +
    `${sample.perSecond.toFixed(0)}/s p50 ${sample.p50Ms.toFixed(2)} ms p99 ${sample.p99Ms.toFixed(2)} ms ` +
    `failures ${sample.failures}`
  );
}

/** Settings of the load generator. */
interface Callers {
  /** The user's auth token for each server, if authentication is enabled. */
  readonly tokens: Map<Cluster, string>;
  readonly generator: readonly string[] | undefined;
}

/** The warm-up time of a workload and the turns in which it is measured. */
interface Schedule {
  readonly warmingMs: number;
  readonly turns: readonly Turn[];
}

/** Runs one workload on all servers. They are suspended before and after the call. */
async function measure(
  servers: readonly Cluster[],
  callers: Callers,
  load: Load,
  { warmingMs, turns }: Schedule,
): Promise<Findings[]> {
  const contenders: Contender[] = [];
  try {
    for (const server of servers) contenders.push(await Contender.enter(server, load, callers));
    for (let i = 0; i < warmingMs / warmingTurn.runInMs; i++) {
      for (const contender of contenders) await contender.turn(warmingTurn);
    }
    for (const turn of turns) for (const contender of contenders) await contender.turn(turn);
    return contenders.map((contender) => contender.findings());
  } finally {
    for (const contender of contenders) contender.leave();
  }
}

/** Writes a value of this size to every key, for the read workloads that follow. */
async function fill(servers: readonly Cluster[], callers: Callers, valueBytes: number): Promise<void> {
  for (const server of servers) {
    const contender = await Contender.enter(server, { ...firstLoad, valueBytes }, callers);
    try {
      while ((await contender.turn(warmingTurn)) < keyCount);
    } finally {
      contender.leave();
    }
  }
}

type Findings = Omit<Sample, keyof Load | 'members'>;

/** A server under load. It runs only during its own turns. */
class Contender {
  readonly #server: Cluster;
  readonly #watchers: Watchers;
  readonly #load: LoadProcess;
  readonly #threads: ThreadTimes;
  #result: LoadResult | undefined;
  #cpuSeconds = 0;
  #operations = 0;

  private constructor(server: Cluster, load: LoadProcess, watchers: Watchers) {
    this.#server = server;
    this.#watchers = watchers;
    this.#load = load;
    this.#threads = new ThreadTimes(server.pids);
  }

  static async enter(server: Cluster, load: Load, { tokens, generator }: Callers): Promise<Contender> {
    server.resume();
    const task = { ...taskFor(server, load), token: tokens.get(server) };
    // These workloads open their own watches.
    const count = load.operation === 'kubernetes' || load.operation === 'watch' ? 0 : load.watchers;
    const [endpoint] = server.endpoints as [string];
    const watchers = await openWatchers({ endpoint, credentials: task, count, keyOf: (i) => `idle/${i}` });
    server.suspend();
    return new Contender(server, new LoadProcess(task, generator), watchers);
  }

  /** Runs one turn and resolves with the total number of operations so far. */
  async turn(turn: Turn): Promise<number> {
    this.#server.resume();
    const cpuSeconds = this.#server.usage().cpuSeconds;
    const operations = this.#result?.operations ?? 0;
    if (turn.measuredMs > 0) this.#threads.begin();
    this.#result = await this.#load.turn(turn);
    if (turn.measuredMs > 0) {
      this.#cpuSeconds += this.#server.usage().cpuSeconds - cpuSeconds;
      this.#operations += this.#result.operations - operations;
      this.#threads.end();
    }
    await delay(settleMs);
    this.#server.suspend();
    return this.#result.operations;
  }

  findings(): Findings {
    const microsPerOperation = (seconds: number): number => (seconds * 1e6) / Math.max(1, this.#operations);
    const { member, thread } = this.#threads.busiest;
    return {
      ...this.#result!,
      kind: this.#server.options.kind,
      cpuMicrosPerOperation: microsPerOperation(this.#cpuSeconds),
      memberMicrosPerOperation: microsPerOperation(member),
      threadMicrosPerOperation: microsPerOperation(thread),
      residentBytes: this.#server.usage().residentBytes,
      diskBytes: diskBytesOf(this.#server.options.directory),
    };
  }

  leave(): void {
    this.#load.close();
    this.#watchers.close();
  }
}

export function taskFor(server: Cluster, { operation, callers, over, valueBytes, watchers }: Load): LoadTask {
  const endpoints = {
    all: server.endpoints,
    leader: server.endpoints.slice(0, 1),
    follower: server.endpoints.slice(-1),
  }[over];
  return {
    endpoints,
    operation,
    callers,
    connections: Math.max(endpoints.length, Math.floor(callers / callersPerConnection)),
    valueBytes,
    keyCount,
    watchers,
    certificate: server.options.certificate,
  };
}
