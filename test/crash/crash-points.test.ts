/**
 * Kills a real single member with SIGKILL at every crash point and restarts it. Every acknowledged
 * write must survive, with unique revisions.
 */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type CrashPointName, SeededRandom } from '@quorate/base';
import { countFault, scaled, testSeed } from '@quorate/base/testing';
import { afterEach, describe, expect, test } from 'vitest';
import { RawClient } from '../support/clients/raw-client.ts';
import { crashPointsAt, crashSites } from '../support/cluster/crash-table.ts';
import { KvdCluster, type KvdProcess } from '../support/servers/kvd-process.ts';
import { Ledger } from '../support/workloads/ledger.ts';
import { load } from '../support/workloads/load.ts';

const rounds = scaled(1);
const seed = testSeed();

/** Tiny segments, log and batches and a short election timeout make every crash point frequent. */
const flags = [
  ...[
    '--wal-segment-bytes',
    '65536',
    '--snapshot-count',
    '30',
    '--snapshot-catchup-entries',
    '5',
    '--kept-log-bytes',
    '0',
  ],
  ...['--backend-batch-limit', '40', '--compaction-batch-limit', '5', '--compaction-sleep-interval', '1ms'],
  ...['--heartbeat-interval', '20', '--election-timeout', '100'],
];
const callsMax = 1_000;
const sectorBytes = 512;
/**
 * More than the bytes that follow a value in its own WAL group, but less than another group would
 * add.
 */
const groupEndBytesMax = 100;

const open: { close(): unknown }[] = [];
afterEach(async () => {
  for (const resource of open.splice(0).reverse()) await resource.close();
});

interface Alone {
  readonly member: KvdProcess;
  readonly client: RawClient;
  readonly ledger: Ledger;
}

async function memberAlone(valueBytes = 1_000, memberFlags = flags): Promise<Alone> {
  const cluster = await KvdCluster.create(1, memberFlags);
  const member = cluster.members[0]!;
  const client = new RawClient(member.endpoint);
  open.push(cluster, client);
  return { member, client, ledger: new Ledger(valueBytes) };
}

/** Starts the member with `spec` armed, and writes until it crashes. */
async function dieAt(spec: string, alone: Alone, name: string): Promise<void> {
  const { member, client, ledger } = alone;
  if (await startArmed(spec, alone)) await load({ client, ledger, name, callsMax });
  await expectKilled(spec, member);
}

/**
 * Like {@link dieAt}, with enough writes to make a save of the index due. Compactions pass the
 * previous save, and remove some of its keys.
 */
async function dieInSave(spec: string, name: string, alone: Alone): Promise<void> {
  const { member, client, ledger } = alone;
  const write = async (): Promise<void> => {
    const attempt = ledger.delete('first/0/4');
    const { header, deleted } = await client.delete(attempt.key);
    if (deleted === 0) ledger.acknowledgeAbsence(attempt, header!.revision);
    else ledger.acknowledge([attempt], header!.revision);
    for (let batch = 0; batch < 90; batch++) {
      const puts = Array.from({ length: 128 }, (_, i) =>
        ledger.put(`${i < 4 ? 'hot' : name}/${i < 4 ? 0 : batch}/${i}`),
      );
      const { revision } = (await client.putAll(puts.map(({ key, value }) => [key, value]))).header!;
      ledger.acknowledge(puts, revision);
      if (batch === 10) await client.compact(revision);
    }
  };
  // A call fails if the member dies during it.
  if (await startArmed(spec, alone)) await write().catch(() => {});
  await expectKilled(spec, member);
}

/** Starts the member with `spec` armed, and resolves with whether it lived until it served. */
async function startArmed(spec: string, { member, client }: Alone): Promise<boolean> {
  member.start({ env: { KVD_CRASH_AT: spec } });
  const isServing = await member.healthy().then(
    () => true,
    (error: unknown) => {
      if (member.running) throw error;
      return false;
    },
  );
  if (isServing) await client.ready().catch(() => undefined);
  return isServing;
}

async function expectKilled(spec: string, member: KvdProcess): Promise<void> {
  const alive = new Promise<string>((resolve) => setTimeout(resolve, 10_000, 'still alive').unref());
  const end = await Promise.race([member.exited(), alive]);
  expect(end, `${spec}\n${member.log().slice(-3_000)}`).toBe('SIGKILL');
  countFault('SIGKILLs');
}

/** Starts the member and compares its store with the ledger. */
async function expectWhole({ member, client, ledger }: Alone): Promise<void> {
  member.start();
  await member.healthy();
  await client.ready();
  const { revision } = (await client.range({ key: Buffer.from('nothing') })).header!;
  expect(revision).toBeGreaterThanOrEqual(ledger.lastRevision);
  const kvs = await client.everything(revision);
  expect(ledger.problems(kvs), member.log().slice(-3_000)).toEqual([]);
  const { header } = await client.put('after', 'the crash');
  expect(header!.revision).toBe(revision + 1);
}

describe.each(Array.from({ length: rounds }, (_, i) => i + 1))('round %i: a member killed at', (round) => {
  const random = new SeededRandom(seed * 1_000 + round);
  const points = crashPointsAt('alone');
  // A scale below 1 tests a random sample of the points.
  const sampleSize = scaled(points.length);
  while (points.length > sampleSize) points.splice(random.below(points.length), 1);
  const specs = points.map((name) => `${name}:${1 + random.below(passesOf(name))}`);

  test.each(specs)('%s loses nothing', async (spec) => {
    const alone = await memberAlone();
    await dieAt(spec, alone, 'load');
    await expectWhole(alone);
  });

  test.each(crashPointsAt('save'))('%s loses nothing, and leaves a usable saved index', async (name) => {
    const alone = await memberAlone(20, ['--heartbeat-interval', '20', '--election-timeout', '100']);
    await dieInSave('indexAfterRename', 'first', alone);
    await dieInSave(`${name}:${name === 'indexBetweenPieces' ? 1 + random.below(3) : 1}`, 'second', alone);
    await expectWhole(alone);
    expect(alone.member.log()).not.toMatch(/does not match|incomplete/);
  });

  test.each(crashPointsAt('recovery').filter((name) => !isTorn(name)))('%s twice loses nothing', async (name) => {
    const alone = await memberAlone();
    await dieAt(`raftBeforeApply:${20 + random.below(60)}`, alone, 'load');
    await dieAt(name, alone, 'none');
    await dieAt(name, alone, 'none');
    await expectWhole(alone);
  });

  test.each(crashPointsAt('recovery').filter(isTorn))('%s twice loses nothing', async (name) => {
    const alone = await memberAlone(10 * sectorBytes);
    await dieWithTornLog(alone, random);
    await dieAt(name, alone, 'none');
    await dieAt(name, alone, 'none');
    await expectWhole(alone);
    expect(logFiles(alone.member).filter((file) => file.endsWith('.torn'))).toHaveLength(1);
  });
});

function passesOf(name: CrashPointName): number {
  const place = crashSites[name];
  return place.at === 'alone' ? place.passes : 1;
}

function isTorn(name: CrashPointName): boolean {
  const place = crashSites[name];
  return place.at === 'recovery' && place.torn;
}

/**
 * Kills the member between a sync and its acknowledgment, then zeroes some sectors of the last
 * group, as a power failure during the sync would. With a single caller, that group holds at most
 * its last write.
 */
async function dieWithTornLog({ member, client, ledger }: Alone, random: SeededRandom): Promise<void> {
  for (let attempt = 0; attempt < 10; attempt++) {
    const spec = `walAfterSyncBeforeAck:${20 + random.below(20)}`;
    member.start({ env: { KVD_CRASH_AT: spec } });
    await member.healthy();
    await client.ready();
    let lost: string | undefined;
    for (let i = 0; lost === undefined; i++) {
      const put = ledger.put(`torn/${attempt}/${i}`);
      lost = await client.put(put.key, put.value).then(
        ({ header }) => void ledger.acknowledge([put], header!.revision),
        () => put.value,
      );
    }
    await expectKilled(spec, member);
    if (tearLastGroup(member, lost, random)) return;
  }
  throw new Error('the member never died with a write in its last group');
}

/** Zeroes some sectors that hold `value` if it is in the last group. Returns whether it was. */
function tearLastGroup(member: KvdProcess, value: string, random: SeededRandom): boolean {
  const segment = logFiles(member).findLast((file) => file.endsWith('.wal'))!;
  const bytes = readFileSync(segment);
  const from = bytes.indexOf(value);
  if (from === -1) return false;
  const to = from + value.length;
  if (bytes.subarray(to + groupEndBytesMax).some((byte) => byte !== 0)) return false;
  const sectors: number[] = [];
  for (let at = Math.ceil(from / sectorBytes) * sectorBytes; at + sectorBytes <= to; at += sectorBytes)
    sectors.push(at);
  const torn = sectors.filter((_, i) => i === 0 || random.below(2) === 0);
  for (const at of torn) bytes.fill(0, at, at + sectorBytes);
  writeFileSync(segment, bytes);
  countFault('torn WAL writes');
  return true;
}

function logFiles({ options }: KvdProcess): string[] {
  const directory = join(options.directory, 'wal');
  return readdirSync(directory)
    .sort()
    .map((name) => join(directory, name));
}
