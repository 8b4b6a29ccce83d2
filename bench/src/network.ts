/**
 * Measures a single caller's put latency on three members with a one-way network delay of 0.5 ms.
 * It then repeats the measurement with one follower 20 ms slower, and with one that stalls
 * periodically.
 *
 *   npm run bench -- network [--rounds 3] [--seconds 20] [--only kvd]
 *
 * It needs root to create network namespaces, and Go to build the packet delay tool.
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { MoveLeaderRequest, StatusRequest, services } from '@quorate/proto';
import { pause } from './disturbances.ts';
import { delayHost, hosts, missingForLan, roundTripMs, runOnLan } from './lan.ts';
import { LoadProcess } from './load/load-process.ts';
import { formatNetwork, type NetworkSample, summarizeNetwork } from './network-report.ts';
import { resultsDirectory, writeResults } from './results.ts';
import { type Host, type Kind, type Server, startServer } from './servers.ts';
import { basePorts, firstLoad, type Load, serversToCompare, taskFor, warmUpMs } from './side-by-side.ts';
import { clientOf } from './users.ts';

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '20' },
    only: { type: 'string' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-network') },
    output: { type: 'string', default: resultsDirectory },
    // Internal option, set when this program reruns itself inside the simulated network.
    delays: { type: 'string' },
  },
});

const [leading, quick, other] = hosts as [Host, Host, Host];
/** One-way delay between the leader and a follower. */
const betweenMs = 0.5;
const loneLoad: Load = { ...firstLoad, callers: 1 };
/** The ramp-up lets the cluster adapt to the follower's new delay before each measurement. */
const turn = { runInMs: 300, measuredMs: 2_000 };
/**
 * Initial warm-up for each caller. At a few hundred puts/s, V8 keeps compiling for about 30 s, and
 * its threads compete with the puts for CPU.
 */
const warmingTurn = { runInMs: 10_000, measuredMs: 0 };
/** This exceeds the longest suspension between turns, so that suspending causes no elections. */
const electionTimeoutMs = 5_000;
const stall = { firstMs: 500, everyMs: 1_000, forMs: 200 };

/** Describes how one follower behaves. The other follower is always fast. */
interface Scenario {
  readonly name: string;
  readonly slowerMs: number;
  readonly stalls: boolean;
}

const scenarios: readonly Scenario[] = [
  { name: 'both fast', slowerMs: 0, stalls: false },
  { name: 'one 20 ms slower', slowerMs: 20, stalls: false },
  { name: `one stalls for ${stall.forMs} ms every second`, slowerMs: 0, stalls: true },
];

const endpointOn = ({ endpoints }: Server, { address }: Host): string =>
  endpoints.find((endpoint) => endpoint.startsWith(`${address}:`))!;

/** Moves leadership to the first host, which has the same delay to both followers. */
async function leadFromFirstHost(server: Server): Promise<void> {
  const endpoint = endpointOn(server, leading);
  if (endpoint === server.endpoints[0]) return;
  const { status, moveLeader } = services.maintenance.methods;
  const [present, next] = [clientOf(server), clientOf(server, endpoint)];
  const { header } = await next.unary(status, StatusRequest.create());
  await present.unary(moveLeader, MoveLeaderRequest.create({ targetID: header!.memberId }));
  present.close();
  next.close();
}

/** A cluster under test, with one caller per scenario. */
class Contender {
  readonly #server: Server;
  readonly #callers: ReadonlyMap<Scenario, LoadProcess>;

  private constructor(server: Server) {
    this.#server = server;
    this.#callers = new Map(scenarios.map((scenario) => [scenario, this.#call(loneLoad)]));
  }

  static async enter(kind: Kind): Promise<Contender> {
    const options = { electionTimeoutMs, hosts };
    const server = await startServer(kind, hosts.length, join(values.directory, kind), basePorts[kind], options);
    await leadFromFirstHost(server);
    const contender = new Contender(server);
    await contender.#warmUp();
    server.suspend();
    return contender;
  }

  /** Works while the server is suspended, because the kernel still accepts connections. */
  async reportDistance(): Promise<void> {
    const toFollowerMs = await roundTripMs(endpointOn(this.#server, quick));
    process.stderr.write(`${this.#server.kind}: ${toFollowerMs.toFixed(2)} ms round trip to a follower\n`);
  }

  async turn(scenario: Scenario): Promise<NetworkSample> {
    this.#server.resume();
    const stalling = scenario.stalls ? this.#stall() : undefined;
    const { perSecond, p50Ms, p99Ms, maxMs } = await this.#callers.get(scenario)!.turn(turn);
    await stalling;
    this.#server.suspend();
    return { kind: this.#server.kind, name: scenario.name, perSecond, p50Ms, p99Ms, maxMs };
  }

  async leave(): Promise<void> {
    for (const caller of this.#callers.values()) caller.close();
    await this.#server.stop();
  }

  #call(load: Load): LoadProcess {
    return new LoadProcess({ ...taskFor(this.#server, load), endpoints: [endpointOn(this.#server, leading)] });
  }

  async #warmUp(): Promise<void> {
    const crowd = this.#call(firstLoad);
    await crowd.turn({ runInMs: warmUpMs, measuredMs: 0 });
    crowd.close();
    for (const caller of this.#callers.values()) await caller.turn(warmingTurn);
  }

  async #stall(): Promise<void> {
    const follower = endpointOn(this.#server, other);
    await pause(stall.firstMs);
    for (let ms = stall.firstMs; ms < turn.measuredMs; ms += stall.everyMs) {
      this.#server.suspend(follower);
      await pause(stall.forMs);
      this.#server.resume(follower);
      await pause(stall.everyMs - stall.forMs);
    }
  }
}

async function measureRound(delays: string, kinds: readonly Kind[]): Promise<NetworkSample[]> {
  const contenders: Contender[] = [];
  const found = new Map<string, NetworkSample>();
  try {
    contenders.push(...(await Promise.all(kinds.map((kind) => Contender.enter(kind)))));
    for (const contender of contenders) await contender.reportDistance();
    for (let measuredMs = 0; measuredMs < Number(values.seconds) * 1_000; measuredMs += turn.measuredMs) {
      for (const scenario of scenarios) {
        await delayHost(delays, 3, betweenMs + scenario.slowerMs / 2);
        for (const contender of contenders) {
          const sample = await contender.turn(scenario);
          // Samples are cumulative, so keep only the latest.
          found.set(`${sample.kind} ${sample.name}`, sample);
        }
      }
    }
  } finally {
    for (const contender of contenders) await contender.leave();
  }
  for (const sample of found.values()) process.stderr.write(`${JSON.stringify(sample)}\n`);
  return [...found.values()];
}

async function measure(delays: string): Promise<void> {
  for (const host of [2, 3]) await delayHost(delays, host, betweenMs);
  const samples: NetworkSample[] = [];
  for (let round = 0; round < Number(values.rounds); round++) {
    samples.push(...(await measureRound(delays, serversToCompare(values.only))));
  }
  const rows = summarizeNetwork(samples);
  process.stdout.write(`${formatNetwork(rows)}\n`);
  process.stdout.write(`\nwritten to ${writeResults(values.output, { rows, samples })}\n`);
}

if (values.delays === undefined) {
  const missing = missingForLan();
  if (missing !== undefined) process.stderr.write(`the network benchmark needs ${missing}\n`);
  const command = [process.execPath, fileURLToPath(import.meta.url), ...process.argv.slice(2), '--delays'];
  process.exitCode = missing === undefined ? runOnLan(command) : 1;
} else {
  await measure(values.delays);
}
