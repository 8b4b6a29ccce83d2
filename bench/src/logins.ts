/**
 * Measures the puts of 100 callers while users log in at a fixed rate: first with the correct
 * password, as after a restart, and then with wrong passwords, each of which must be hashed. Turns
 * with and without logins alternate.
 *
 *   npm run bench -- logins [--logins 100] [--turns 5] [--seconds 2] [--only kvd]
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Client } from '@quorate/client';
import { errorText } from '@quorate/client/internal';
import type { LoadResult } from './load/generator.ts';
import { Histogram } from './load/histogram.ts';
import { LoadProcess } from './load/load-process.ts';
import { type Server, startServer } from './servers.ts';
import { serversToCompare, taskFor } from './side-by-side.ts';
import { benchUser, tokenOfUser } from './users.ts';

const { values } = parseArgs({
  options: {
    logins: { type: 'string', default: '100' },
    turns: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '2' },
    only: { type: 'string' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-logins') },
  },
});
const everyMs = 1_000 / Number(values.logins);
const measuredMs = Number(values.seconds) * 1_000;
const basePort = 26_990;
const load = { operation: 'put', callers: 100, over: 'leader', valueBytes: 256, watchers: 0 } as const;

/** Sends logins at a fixed rate, without waiting for earlier ones to complete. */
class Logins {
  readonly #client: Client;
  readonly #passwordOf: (n: number) => string;
  readonly #timer: ReturnType<typeof setInterval>;
  readonly #startMs = performance.now();
  readonly #tookMs = new Histogram();
  readonly #outcomes: Record<string, number> = {};
  readonly #sent: Promise<void>[] = [];

  constructor(client: Client, passwordOf: (n: number) => string) {
    this.#client = client;
    this.#passwordOf = passwordOf;
    this.#timer = setInterval(() => this.#sendDue(), 1);
  }

  /** Waits for all logins, then returns their counts by outcome and their median latency. */
  async stop(): Promise<object> {
    clearInterval(this.#timer);
    await Promise.all(this.#sent);
    return { ...this.#outcomes, p50Ms: Math.round(this.#tookMs.percentileMs(0.5)) };
  }

  #sendDue(): void {
    while (this.#startMs + this.#sent.length * everyMs <= performance.now()) this.#sent.push(this.#send());
  }

  async #send(): Promise<void> {
    const sentMs = performance.now();
    const login = { name: benchUser.name, password: this.#passwordOf(this.#sent.length) };
    const outcome = await this.#client.rpc.auth.authenticate(login, { timeoutMs: 60_000 }).then(() => 'ok', errorText);
    this.#outcomes[outcome] = (this.#outcomes[outcome] ?? 0) + 1;
    this.#tookMs.record(performance.now() - sentMs);
  }
}

/** Measures puts in alternating turns, without logins and with logins that use `passwordOf`. */
async function measure(server: Server, token: string, passwordOf: (n: number) => string): Promise<object> {
  const client = new Client({ endpoints: server.endpoints });
  const alone = new LoadProcess({ ...taskFor(server, load), token });
  const withLogins = new LoadProcess({ ...taskFor(server, load), token });
  const turn = { runInMs: 500, measuredMs };
  try {
    const before = await heartbeats(server);
    let usual = await alone.turn({ runInMs: 4_000, measuredMs: 0 });
    let meanwhile = usual;
    const logins: object[] = [];
    for (let i = 0; i < Number(values.turns); i++) {
      usual = await alone.turn(turn);
      const users = new Logins(client, passwordOf);
      meanwhile = await withLogins.turn(turn);
      logins.push(await users.stop());
    }
    const after = await heartbeats(server);
    const lost = { lateHeartbeats: after.late - before.late, elections: after.elections - before.elections };
    return { usual: figures(usual), meanwhile: figures(meanwhile), ...lost, logins };
  } finally {
    alone.close();
    withLogins.close();
    client.close();
  }
}

function figures({ perSecond, p50Ms, p99Ms }: LoadResult): object {
  return { perSecond: Math.round(perSecond), p50Ms: Number(p50Ms.toFixed(1)), p99Ms: Number(p99Ms.toFixed(1)) };
}

/** Reads the first member's counts of late heartbeats and leader changes from its metrics. */
async function heartbeats({ endpoints }: Server): Promise<{ readonly late: number; readonly elections: number }> {
  const metrics = await (await fetch(`http://${endpoints[0]}/metrics`)).text();
  const metric = (name: string): number => Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(metrics)?.[1] ?? 0);
  return {
    late: metric('etcd_server_heartbeat_send_failures_total'),
    elections: metric('etcd_server_leader_changes_seen_total'),
  };
}

for (const kind of serversToCompare(values.only)) {
  const server = await startServer(kind, 3, join(values.directory, kind), basePort);
  try {
    const token = await tokenOfUser(server);
    const right = await measure(server, token, () => benchUser.password);
    process.stdout.write(`${JSON.stringify({ kind, passwords: 'right', ...right })}\n`);
    const wrong = await measure(server, token, (n) => `wrong ${n}`);
    process.stdout.write(`${JSON.stringify({ kind, passwords: 'wrong', ...wrong })}\n`);
  } finally {
    await server.stop();
  }
}
process.exit(0);
