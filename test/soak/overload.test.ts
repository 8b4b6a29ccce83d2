/**
 * Overloads three members that are limited to the documented minimum. In each scenario, no member may be
 * killed, the leader must stay, a renewed lease must not expire, and all calls of a light client
 * must succeed. Then all members are killed and must recover within the limit. The members are kvd
 * processes, or applications with `thread`.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { silentLogger } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import { scaled } from '@quorate/base/testing';
import { services, WatchCreateRequest, WatchRequest } from '@quorate/proto';
import { connectH2, h2Limits } from '@quorate/rpc';
import { Client, CompactedError, op, Session } from 'quorate/client';
import { expect, onTestFinished, test } from 'vitest';
import { enforceLimit, limitedEnv, smallestLimitBytes } from '../support/servers/emulated-limit.ts';
import { KvdCluster, type KvdProcess, memberPrograms } from '../support/servers/kvd-process.ts';

const seconds = scaled(60);
const megabyte = Buffer.alloc(1_000_000, 'v');

interface Load {
  readonly cluster: KvdCluster;
  /** One client per member. */
  readonly clients: readonly Client[];
  /** Repeats `call` in `count` concurrent loops until the time is up, and counts the outcomes. */
  repeat(count: number, call: (client: Client, caller: number) => Promise<unknown>): Promise<void>;
}

interface Scenario {
  readonly name: string;
  /** The manual's largest list is half of the limit beyond 100 MB. */
  readonly storedMegabytes: number | 'largest list';
  /** Every outcome must match, and the first alternative must occur. */
  readonly outcomes: readonly [RegExp, ...RegExp[]];
  run(load: Load): Promise<unknown>;
}

const ok = /^ok$/;
const tooMany = /too many requests/;
const responseTooLarge = /quorate: the response does not fit/;

const scenarios: readonly Scenario[] = [
  {
    name: '1,000 concurrent 1 MB puts',
    storedMegabytes: 0,
    outcomes: [ok],
    run: ({ repeat }) => repeat(1_000, (client, caller) => client.kv.put(`big/${caller % 100}`, megabyte)),
  },
  {
    name: '200 concurrent lists of a 100 MB prefix',
    storedMegabytes: 100,
    outcomes: [/paginate/, ok, tooMany],
    // Every other caller follows the advice, and reads 10 MB.
    run: ({ repeat }) =>
      repeat(200, (client, caller) => client.kv.get('big/', { prefix: true, limit: caller % 2 === 0 ? 0 : 10 })),
  },
  {
    name: '30 concurrent lists of the largest size',
    storedMegabytes: 'largest list',
    outcomes: [ok, tooMany],
    run: ({ repeat }) => repeat(30, (client) => client.kv.get('big/', { prefix: true })),
  },
  {
    name: '1,000 watchers that do not read',
    storedMegabytes: 0,
    outcomes: [ok],
    run: ({ cluster, repeat }) => {
      for (let i = 0; i < 1_000; i++) watchWithoutReading(cluster.members[i % 3]!);
      return repeat(3, (client, caller) => client.kv.put(`big/${caller}`, megabyte).then(() => sleep(100)));
    },
  },
  {
    name: 'a transaction that writes and reads 200 MB',
    storedMegabytes: 200,
    outcomes: [responseTooLarge],
    run: ({ repeat }) =>
      repeat(3, (client) => client.kv.txn({ success: [op.put('mark', 'x'), op.get('big/', { prefix: true })] })),
  },
  {
    name: 'watches with previous values of a range delete of 200 MB',
    storedMegabytes: 0,
    outcomes: [/events of one revision do not fit/],
    run: ({ clients, repeat }) =>
      repeat(1, async () => {
        await fill(clients, 200);
        const { header } = await clients[0]!.kv.put('mark', '');
        const options = { prefix: true, prevKv: true, startRevision: header.revision };
        const watchers = clients.map((client) => client.watch('big/', options));
        await Promise.all(watchers.map(({ created }) => created));
        const failures = Promise.all(watchers.map((watcher) => watcher.next().catch((error: unknown) => error)));
        await clients[0]!.kv.delete('big/', { prefix: true });
        for (const failure of await failures) expect(failure).toBeInstanceOf(CompactedError);
        throw (await failures)[0];
      }),
  },
  {
    name: 'a range delete of 200 MB with previous values',
    storedMegabytes: 0,
    outcomes: [responseTooLarge],
    run: ({ clients, repeat }) => {
      let round = 0;
      return repeat(1, async () => {
        await fill(clients, 200);
        await clients[round++ % 3]!.kv.delete('big/', { prefix: true, prevKv: true });
      });
    },
  },
];

const runs = Object.keys(memberPrograms).flatMap((program) => scenarios.map((scenario) => ({ ...scenario, program })));

test.for(runs)('$program members survive $name', { timeout: 3_600_000 }, async ({ program, ...scenario }) => {
  const cluster = await KvdCluster.create(
    3,
    ['--quota-backend-bytes', String(16 * 1024 ** 3)],
    memberPrograms[program],
  );
  onTestFinished(() => cluster.close());
  const limitBytes = smallestLimitBytes(program === 'thread');
  const env = limitedEnv(limitBytes);
  const peaks = enforceLimit(cluster.members, limitBytes);
  for (const member of cluster.members) member.start({ env });
  await cluster.healthy();
  const clients = connect(cluster);
  const { storedMegabytes } = scenario;
  await fill(clients, storedMegabytes === 'largest list' ? (limitBytes / 1e6 - 100) / 2 - 1 : storedMegabytes);
  const light = connect(cluster);
  const before = await leadership(light);
  const sessions = await Promise.all(light.map((client) => Session.open(client, { ttl: 5 })));

  const endMs = performance.now() + seconds * 1_000;
  const outcomes: Record<string, number> = {};
  const repeat: Load['repeat'] = async (count, call) => {
    const loop = async (_: unknown, caller: number): Promise<void> => {
      // Encoding all requests in one turn would block the lease renewals of this process for seconds.
      await sleep(5 * caller);
      while (performance.now() < endMs) {
        const outcome = await call(clients[caller % 3]!, caller).then(() => 'ok', describe);
        outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
      }
    };
    await Promise.all(Array.from({ length: count }, loop));
  };
  let isLoaded = true;
  const probes = Promise.all(light.map((client) => probe(client, () => isLoaded)));
  await scenario.run({ cluster, clients, repeat });
  isLoaded = false;
  const lightCalls = await probes;
  const lightMsMax = Math.round(Math.max(...lightCalls.map(({ slowestMs }) => slowestMs)));
  console.log(JSON.stringify({ program, scenario: scenario.name, peakMegabytes: peaks, lightMsMax, outcomes }));

  expect(cluster.members.map(({ endedBy }) => endedBy)).toEqual([undefined, undefined, undefined]);
  expect(await leadership(light)).toEqual(before);
  expect(lightCalls.flatMap(({ errors }) => errors)).toEqual([]);
  for (const { lease } of sessions) expect((await light[0]!.lease.timeToLive(lease)).ttl).toBeGreaterThan(0);
  const seen = Object.keys(outcomes);
  expect(seen.filter((outcome) => !scenario.outcomes.some((pattern) => pattern.test(outcome)))).toEqual([]);
  expect(seen).toContainEqual(expect.stringMatching(scenario.outcomes[0]));

  await Promise.all(cluster.members.map((member) => member.kill('SIGKILL')));
  for (const member of cluster.members) member.start({ env });
  await cluster.healthy();
  for (const client of connect(cluster)) await client.kv.put('light', 'restarted');
  expect(cluster.members.map(({ endedBy }) => endedBy)).toEqual([undefined, undefined, undefined]);
});

function connect({ endpoints }: KvdCluster): Client[] {
  const clients = endpoints.map((endpoint) => new Client({ endpoints: [endpoint] }));
  onTestFinished(async () => void (await Promise.all(clients.map((client) => client.close()))));
  return clients;
}

async function fill(clients: readonly Client[], megabytes: number): Promise<void> {
  await Promise.all(Array.from({ length: megabytes }, (_, i) => clients[i % 3]!.kv.put(`big/${i}`, megabyte)));
}

async function leadership(clients: readonly Client[]): Promise<string[]> {
  const statuses = await Promise.all(clients.map((client) => client.maintenance.status()));
  return statuses.map(({ leader, raftTerm }) => `${leader} in term ${raftTerm}`);
}

/** Writes and reads a small key ten times per second, without retries. */
async function probe(client: Client, continues: () => boolean): Promise<{ errors: string[]; slowestMs: number }> {
  const errors: string[] = [];
  let slowestMs = 0;
  const options = { retry: 'never' } as const;
  const calls = [() => client.kv.put('light', 'x', {}, options), () => client.kv.get('light', {}, options)];
  while (continues()) {
    for (const call of calls) {
      const startedMs = performance.now();
      await call().catch((error: unknown) => errors.push(describe(error)));
      slowestMs = Math.max(slowestMs, performance.now() - startedMs);
    }
    await sleep(100);
  }
  return { errors, slowestMs };
}

/** Watches on a connection of its own, with HTTP/2's default window, and never reads the stream. */
function watchWithoutReading({ options }: KvdProcess): void {
  const connection = connectH2(
    {
      host: '127.0.0.1',
      port: options.clientPort,
      clock: nodeClock,
      logger: silentLogger,
      receiveBytesMax: 2 ** 30,
      keepalive: { intervalMs: 0, timeoutMs: 0 },
      connectTimeoutMs: 60_000,
    },
    { ...h2Limits, streamWindowBytes: 65_535 },
  );
  onTestFinished(() => connection.close());
  const call = connection.open(services.watch.methods.watch.path, { onMessage: () => {}, onEnd: () => {} });
  const createRequest = WatchCreateRequest.create({ key: Buffer.from('big/'), rangeEnd: Buffer.from('big0') });
  call.send(WatchRequest.encode(WatchRequest.create({ createRequest })));
  call.pause();
}

function describe(error: unknown): string {
  return (error as Error).message.replace(/\d+/g, 'N');
}
