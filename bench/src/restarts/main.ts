/**
 * Kills one of three members and restarts it immediately. Measures the time until it is healthy,
 * and the longest interval without an acknowledged write.
 *
 *   npm run bench -- restarts [--kills 10] [--rounds 2] [--only kvd] [--program other/kvd.js]
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Client } from 'quorate/client';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { serversToCompare } from '../load/side-by-side.ts';
import { type Cluster, withCluster } from '../servers/cluster.ts';
import type { Member } from '../servers/member.ts';
import { formatRestarts, type Restart } from './report.ts';

const { values } = parseArgs({
  options: {
    kills: { type: 'string', default: '10' },
    rounds: { type: 'string', default: '2' },
    only: { type: 'string' },
    program: { type: 'string' },
    flags: { type: 'string', default: '' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-restarts') },
    output: { type: 'string', default: resultsDirectory },
  },
});
const basePort = 27_790;
/**
 * Puts are sent at this interval without waiting for earlier ones, so that client timeouts do not
 * affect the result.
 */
const putEveryMs = 5;
/** Pause between a member's recovery and the next kill. */
const restMs = 1_500;

/** Sends puts at a fixed rate, round-robin across the members. */
class Puts {
  readonly #clients: readonly Client[];
  readonly #timer: ReturnType<typeof setInterval>;
  #sent = 0;
  #lastMs = performance.now();
  #longestGapMs = 0;

  constructor(members: readonly Member[]) {
    this.#clients = members.map(({ endpoint }) => new Client({ endpoints: [endpoint] }));
    this.#timer = setInterval(() => this.#put(), putEveryMs);
  }

  /** Returns the longest interval without an acknowledged write since the last call. */
  takeLongestGapMs(): number {
    this.#acknowledged();
    const longestMs = this.#longestGapMs;
    this.#longestGapMs = 0;
    return longestMs;
  }

  end(): void {
    clearInterval(this.#timer);
    for (const client of this.#clients) client.close();
  }

  #put(): void {
    const client = this.#clients[this.#sent++ % this.#clients.length]!;
    client.kv.put(`k${this.#sent % 1_000}`, 'x'.repeat(100), {}, { timeoutMs: 5_000 }).then(
      () => this.#acknowledged(),
      () => {},
    );
  }

  #acknowledged(): void {
    const nowMs = performance.now();
    this.#longestGapMs = Math.max(this.#longestGapMs, nowMs - this.#lastMs);
    this.#lastMs = nowMs;
  }
}

async function measure(cluster: Cluster): Promise<Restart[]> {
  const {
    members,
    options: { kind },
  } = cluster;
  const puts = new Puts(members);
  const restarts: Restart[] = [];
  try {
    for (let i = 0; i < Number(values.kills); i++) {
      await sleep(restMs);
      const victim = i % 2 === 0 ? 'leader' : 'follower';
      const leader = await cluster.leader();
      const member = victim === 'leader' ? leader : members.find((one) => one !== leader)!;
      puts.takeLongestGapMs();
      await member.kill();
      const healthyMs = await member.start();
      await sleep(restMs);
      const restart: Restart = { kind, victim, healthyMs, longestGapMs: puts.takeLongestGapMs() };
      process.stderr.write(
        `${JSON.stringify(restart, (_, value) => (typeof value === 'number' ? Math.round(value) : value))}\n`,
      );
      restarts.push(restart);
    }
  } finally {
    puts.end();
  }
  return restarts;
}

const flags = values.flags.split(' ').filter((flag) => flag !== '');
const restarts: Restart[] = [];
for (let round = 0; round < Number(values.rounds); round++) {
  for (const kind of serversToCompare(values.only)) {
    const options = {
      kind,
      size: 3,
      directory: join(values.directory, kind),
      port: basePort,
      flags,
      program: values.program,
    };
    restarts.push(...(await withCluster(options, measure)));
  }
}
process.stdout.write(`${formatRestarts(restarts)}\n\nwritten to ${writeResults(values.output, { rows: restarts })}\n`);
