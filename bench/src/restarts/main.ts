/**
 * Kills one of three members and restarts it immediately. Measures the time until it is healthy,
 * and the longest interval without an acknowledged write.
 *
 *   npm run bench -- restarts [--kills 10] [--rounds 2] [--only kvd] [--program other/kvd.js]
 */
import { rmSync } from 'node:fs';
import { Agent, get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Client } from 'quorate/client';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { serversToCompare } from '../load/side-by-side.ts';
import { type RestartableMember, startTrio } from '../servers/restartable-cluster.ts';
import type { Kind } from '../servers/servers.ts';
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
const healthPollMs = 5;
/** Pause between a member's recovery and the next kill. */
const restMs = 1_500;

/** Sends puts at a fixed rate, round-robin across the members. */
class Puts {
  readonly #clients: readonly Client[];
  readonly #timer: ReturnType<typeof setInterval>;
  #sent = 0;
  #lastMs = performance.now();
  #longestGapMs = 0;

  constructor(members: readonly RestartableMember[]) {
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

const agent = new Agent({ keepAlive: true });

function httpGet(endpoint: string, path: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const request = get(`http://${endpoint}${path}`, { agent, timeout: 1_000 }, (response) => {
      let text = '';
      response.setEncoding('utf8').on('data', (piece: string) => {
        text += piece;
      });
      response.once('end', () => resolve(response.statusCode === 200 ? text : undefined));
      response.once('error', () => resolve(undefined));
    });
    request.once('timeout', () => request.destroy());
    request.once('error', () => resolve(undefined));
  });
}

async function untilHealthy({ endpoint }: RestartableMember): Promise<void> {
  while ((await httpGet(endpoint, '/health')) === undefined) await sleep(healthPollMs);
}

async function leaderOf(members: readonly RestartableMember[]): Promise<RestartableMember> {
  for (;;) {
    for (const member of members) {
      const metrics = (await httpGet(member.endpoint, '/metrics')) ?? '';
      if (/^etcd_server_is_leader 1$/m.test(metrics)) return member;
    }
    await sleep(healthPollMs);
  }
}

async function measure(kind: Kind): Promise<Restart[]> {
  const directory = join(values.directory, kind);
  const flags = values.flags.split(' ').filter((flag) => flag !== '');
  const members = startTrio({ kind, directory, port: basePort, flags, program: values.program });
  const restarts: Restart[] = [];
  try {
    await Promise.all(members.map(untilHealthy));
    const puts = new Puts(members);
    for (let i = 0; i < Number(values.kills); i++) {
      await sleep(restMs);
      const victim = i % 2 === 0 ? 'leader' : 'follower';
      const leader = await leaderOf(members);
      const member = victim === 'leader' ? leader : members.find((one) => one !== leader)!;
      puts.takeLongestGapMs();
      await member.kill();
      const startedMs = performance.now();
      member.restart();
      await untilHealthy(member);
      const healthyMs = performance.now() - startedMs;
      await sleep(restMs);
      const restart: Restart = { kind, victim, healthyMs, longestGapMs: puts.takeLongestGapMs() };
      process.stderr.write(
        `${JSON.stringify(restart, (_, value) => (typeof value === 'number' ? Math.round(value) : value))}\n`,
      );
      restarts.push(restart);
    }
    puts.end();
  } finally {
    await Promise.all(members.map((member) => member.kill()));
    if (process.env['KEEP'] === undefined) rmSync(directory, { recursive: true, force: true });
  }
  return restarts;
}

const restarts: Restart[] = [];
for (let round = 0; round < Number(values.rounds); round++) {
  for (const kind of serversToCompare(values.only)) restarts.push(...(await measure(kind)));
}
agent.destroy();
process.stdout.write(`${formatRestarts(restarts)}\n\nwritten to ${writeResults(values.output, { rows: restarts })}\n`);
