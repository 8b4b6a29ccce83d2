/**
 * Tests lists that worker threads read, under writes, compaction, defragmentation, crashes and
 * shutdown.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { CompactionRequest, DefragmentRequest, RangeRequest, type RangeResponse, services } from '@quorate/proto';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { RawClient } from '../../support/clients/raw-client.ts';
import { KvdCluster, type KvdProcess, waitFor } from '../../support/servers/kvd-process.ts';

const { range, compact } = services.kv.methods;
const { defragment } = services.maintenance.methods;
const keyCount = 600;
const limitMs = 60_000;
const keyOf = (i: number): string => `key/${String(i).padStart(4, '0')}`;
/** Returns a value that identifies its key. */
const textOf = (i: number, sizeBytes: number): string => `${keyOf(i)} `.repeat(Math.ceil(sizeBytes / 9));

let cluster: KvdCluster;
let member: KvdProcess;
let raw: RawClient;
beforeAll(async () => {
  cluster = await KvdCluster.start(1);
  member = cluster.members[0]!;
  raw = new RawClient(member.endpoint);
  for (let i = 0; i < keyCount; i++) await raw.put(keyOf(i), textOf(i, 3_000));
});
afterAll(async () => {
  raw.close();
  await cluster.close();
});

const send = (more: Partial<RangeRequest> = {}): Promise<RangeResponse> =>
  raw.call(range, RangeRequest.create({ key: Buffer.from('key/'), rangeEnd: Buffer.from('key0'), ...more }), limitMs);

/** Finds the member's low-priority threads, which are the list readers. */
function listThreads(): number {
  const tasks = `/proc/${member.pid}/task`;
  const niceness = (id: string): string | undefined =>
    readFileSync(`${tasks}/${id}/stat`, 'latin1').split(') ')[1]?.split(' ')[16];
  const own = niceness(String(member.pid));
  return readdirSync(tasks).filter((id) => niceness(id) !== own).length;
}

/** Lists until a worker thread handles the request. */
const withThread = (): Promise<true> =>
  waitFor('a thread that reads lists', limitMs, async () => {
    await send();
    return listThreads() > 0 ? true : undefined;
  });

function expectCorrect({ header, kvs, count }: RangeResponse): void {
  expect(count).toBe(keyCount);
  expect(kvs.map((kv) => kv.key.toString())).toEqual(Array.from({ length: keyCount }, (_, i) => keyOf(i)));
  for (const kv of kvs) {
    expect(kv.value.toString().startsWith(`${kv.key} `)).toBe(true);
    expect(kv.modRevision).toBeLessThanOrEqual(header!.revision);
  }
}

/** Puts until `until` settles. */
async function writeUntil(until: Promise<unknown>): Promise<void> {
  let isOver = false;
  const over = (): void => {
    isOver = true;
  };
  until.then(over, over);
  for (let i = 0; !isOver; i = (i + 7) % keyCount) await raw.put(keyOf(i), textOf(i, i % 2 === 0 ? 40 : 5_000));
}

test('the first long list starts the worker thread', async () => {
  expect(listThreads()).toBe(0);
  await send({ limit: 10 });
  expect(listThreads()).toBe(0);
  await withThread();
});

test('a long list under writes equals the short lists at its revision', async () => {
  await withThread();
  for (let round = 0; round < 5; round++) {
    const response = send();
    await writeUntil(response);
    const whole = await response;
    expectCorrect(whole);
    const revision = whole.header!.revision;
    const pages = Array.from({ length: keyCount / 20 }, (_, page) =>
      send({ key: Buffer.from(keyOf(page * 20)), limit: 20, revision }),
    );
    expect((await Promise.all(pages)).flatMap(({ kvs }) => kvs)).toEqual(whole.kvs);
  }
});

test('lists stay correct during compaction and defragmentation', async () => {
  await withThread();
  const lists = (async () => {
    for (let i = 0; i < 12; i++) expectCorrect(await send({ serializable: i % 2 === 0 }));
  })();
  const upkeep = (async () => {
    for (let i = 0; i < 3; i++) {
      const { header } = await raw.put('upkeep', String(i));
      await raw.call(compact, CompactionRequest.create({ revision: header!.revision, physical: true }), limitMs);
      await raw.call(defragment, DefragmentRequest.create(), limitMs);
    }
  })();
  await Promise.all([lists, upkeep, writeUntil(Promise.allSettled([lists, upkeep]))]);
});

test.each(['SIGKILL', 'SIGTERM'] as const)('lists interrupted by %s are either correct or fail', async (signal) => {
  await withThread();
  const lists = Array.from({ length: 16 }, () => send());
  const outcomes = Promise.allSettled(lists);
  await Promise.race(lists);
  expect(await member.kill(signal)).toBe(signal === 'SIGKILL' ? signal : 0);
  for (const outcome of await outcomes) if (outcome.status === 'fulfilled') expectCorrect(outcome.value);
  member.start();
  await member.healthy();
  expectCorrect(await send());
});
