/**
 * Measures pub/sub, compared with Redis. Each publisher sends a 100-byte JSON message on one channel
 * and waits for the response. The publishers share a connection, and one subscriber has another.
 * The libraries alternate in turns, and results are medians.
 *
 *   npm run bench -- pubsub [--members 1,3] [--publishers 1,100] [--turns 3] [--seconds 1]
 *     [--directory DIR] [--output DIR]
 *
 * It needs `redis-server`. With three members, a proxy adds 2 ms to each round trip: between
 * members, and from clients to the members and to Redis. Latency is the time from the call of
 * `publish` to that of the subscriber's handler.
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Redis } from 'ioredis';
import { Client } from 'quorate/client';
import { publish, subscribe } from 'quorate/pubsub';
import { choose } from '../common/choose.ts';
import { count, times } from '../common/format.ts';
import { markdownTable, median, medians } from '../common/report.ts';
import { currentCommit, describeHardware, resultsDirectory, writeResults } from '../common/results.ts';
import { findRedis } from '../servers/redis.ts';
import { startStores } from '../servers/stores.ts';

interface Message {
  readonly sentMs: number;
  readonly padding: string;
}

interface Library {
  readonly name: string;
  publish(message: Message): Promise<unknown>;
  close(): void;
}

const figureNames = ['perSecond', 'p50Ms', 'p99Ms'] as const;
type Figures = Record<(typeof figureNames)[number], number>;

const { values } = parseArgs({
  options: {
    members: { type: 'string', default: '1,3' },
    publishers: { type: 'string', default: '1,100' },
    turns: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '1' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-pubsub') },
    output: { type: 'string', default: resultsDirectory },
  },
});
if (findRedis() === undefined) throw new Error('this benchmark needs redis-server: apt-get install redis-server');
const padding = 'x'.repeat(60);
const deliveryMsMax = 10_000;
/** The latencies of the messages that were delivered in the current turn. */
let latenciesMs: number[] = [];

const rows: Awaited<ReturnType<typeof measure>> = [];
for (const members of choose('cluster size', values.members, ['1', '3'])) {
  const stores = await startStores(Number(members), values.directory);
  const libraries: Library[] = [];
  try {
    libraries.push(await connectRedis(stores.redis.ports[0]!));
    libraries.push(await connectQuorate(stores.kvd.ports));
    for (const publishers of values.publishers.split(','))
      rows.push(...(await measure(libraries, members, Number(publishers))));
  } finally {
    for (const library of libraries) library.close();
    await stores.stop();
  }
}

const table = markdownTable(
  ['members', 'publishers', 'library', 'messages/s', 'against Redis', 'p50 (ms)', 'p99 (ms)'],
  rows.map(({ members, publishers, library, figures, ratio }) => [
    ...[members, String(publishers), library, count(figures.perSecond), times(ratio)],
    ...[figures.p50Ms.toFixed(2), figures.p99Ms.toFixed(2)],
  ]),
);
const file = writeResults(values.output, { commit: currentCommit(), hardware: describeHardware(), values, rows });
process.stdout.write(`${table}\n\nwritten to ${file}\n`);

function receive({ sentMs }: Message): void {
  latenciesMs.push(performance.now() - sentMs);
}

async function connectRedis(port: number): Promise<Library> {
  const [publisher, subscriber] = [new Redis({ host: '127.0.0.1', port }), new Redis({ host: '127.0.0.1', port })];
  await subscriber.on('message', (_, text) => receive(JSON.parse(text))).subscribe('bench');
  return {
    name: 'Redis',
    publish: (message) => publisher.publish('bench', JSON.stringify(message)),
    close: () => {
      for (const redis of [publisher, subscriber]) redis.disconnect();
    },
  };
}

async function connectQuorate(ports: readonly number[]): Promise<Library> {
  const endpoints = ports.map((port) => `127.0.0.1:${port}`);
  const [publisher, subscriber] = [new Client({ endpoints }), new Client({ endpoints })];
  await subscribe(subscriber, 'bench', receive);
  return {
    name: 'quorate',
    publish: (message) => publish(publisher, 'bench', message),
    close: () => {
      for (const client of [publisher, subscriber]) client.close();
    },
  };
}

/** Returns one row per library. A ratio is the median of the ratios of the turns to the first library. */
async function measure(libraries: readonly Library[], members: string, publishers: number) {
  const turns = new Map(libraries.map((library) => [library, [] as Figures[]]));
  const order = [...libraries];
  // The first turn is a warm-up.
  for (const library of order) await runTurn(library, publishers);
  for (let i = 0; i < Number(values.turns); i++) {
    for (const library of order.reverse()) turns.get(library)!.push(await runTurn(library, publishers));
  }
  const reference = turns.get(libraries[0]!)!;
  return [...turns].map(([{ name }, own]) => {
    const ratio = median(own.map(({ perSecond }, i) => perSecond / reference[i]!.perSecond));
    return { members, publishers, library: name, figures: medians(own, figureNames)!, ratio };
  });
}

async function runTurn(library: Library, publishers: number): Promise<Figures> {
  latenciesMs = [];
  const startedMs = performance.now();
  const endMs = startedMs + Number(values.seconds) * 1_000;
  let sentCount = 0;
  const publishUntilEnd = async (): Promise<void> => {
    for (let sentMs = performance.now(); sentMs < endMs; sentMs = performance.now()) {
      sentCount++;
      await library.publish({ sentMs, padding });
    }
  };
  await Promise.all(Array.from({ length: publishers }, publishUntilEnd));
  while (latenciesMs.length < sentCount && performance.now() < endMs + deliveryMsMax) await sleep(1);
  if (latenciesMs.length !== sentCount)
    throw new Error(`${library.name} delivered ${latenciesMs.length} of ${sentCount} messages`);
  const perSecond = (sentCount * 1_000) / (performance.now() - startedMs);
  const sorted = Float64Array.from(latenciesMs).sort();
  return { perSecond, p50Ms: sorted[Math.floor(sentCount * 0.5)]!, p99Ms: sorted[Math.floor(sentCount * 0.99)]! };
}
