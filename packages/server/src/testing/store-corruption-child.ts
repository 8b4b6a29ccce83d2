/**
 * A child process for tests that open corrupt stores, which may crash it.
 *
 * - `build DIRECTORY` creates a store with key versions, leases, members, other buckets, large
 *   values and free pages.
 * - `read DIRECTORY FROM TO` corrupts a copy of the store for each seed in [FROM, TO), opens it as
 *   startup does (with or without a saved index), reads all of it, writes to it and deletes half.
 *   It prints `SEED OUTCOME REASON` to stdout.
 * - `live DIRECTORY FROM TO` corrupts the copy while it is open and then scrubs it. Like a member,
 *   it exits if the contents have changed.
 *
 * Outcomes:
 *
 * - `same`: the written data is read back, before and after further commits.
 * - `before`: the state of the previous commit is read back, as may also happen after a crash.
 * - `found`: the corruption was detected.
 * - `later`: neither a scrub nor a key read hits the corruption, but the next startup detects it.
 * - `wrong`: anything else.
 */
import { createHash } from 'node:crypto';
import { closeSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { allBuckets, type Backend, buckets, lmdbBackendFactory } from '@quorate/backend';
import {
  type Clock,
  CorruptionError,
  noCrashPoints,
  type Random,
  SeededRandom,
  silentLogger,
  silentMeter,
} from '@quorate/base';
import { IndexRestore, noLeases, Store } from '@quorate/mvcc';
import { crc32c } from '@quorate/wal';

const clock: Clock = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  after: (delayMs, run) => {
    const timer = setTimeout(run, delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
  soon: (run) => void setImmediate(run),
};
const tools = { clock, logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
const pageBytes = 4_096;
const sectorBytes = 512;
const keyCount = 1_200;

/** Digests of the store after its last two commits. */
interface Digests {
  readonly last: string;
  readonly before: string;
}

function openBackend(directory: string, indexRestore?: IndexRestore): Promise<Backend> {
  return lmdbBackendFactory({ directory, ...tools }).open('db', { visitor: indexRestore });
}

function openStore(backend: Backend, indexRestore?: IndexRestore): Promise<Store> {
  const onFatal = (error: unknown): never => {
    throw error;
  };
  return Store.open({ ...tools, backend, leases: noLeases, checksum: crc32c, onFatal }, indexRestore);
}

async function build(directory: string): Promise<void> {
  const random = new SeededRandom(1);
  const backend = await openBackend(directory);
  const store = await openStore(backend);
  const put = (i: number): void => {
    const txn = store.write();
    const size = i % 211 === 0 ? 3_000 + 37 * i : random.below(60);
    if (i % 17 === 16) txn.deleteRange(`key ${i - 5}`, undefined);
    else txn.put(`key ${i}`, Buffer.alloc(size, `${i} `), 0n);
    txn.end();
  };
  for (let round = 0; round < 3; round++) {
    for (let i = 0; i < keyCount; i++) {
      put((i * 7) % keyCount);
      if (i % 200 === 0) await backend.commit().durable;
    }
    for (let i = 0; i < 250; i++) backend.put(buckets.lease, `lease ${i}`, Buffer.alloc(40, i + round));
  }
  const other = [
    buckets.alarm,
    buckets.cluster,
    buckets.members,
    buckets.membersRemoved,
    buckets.auth,
    buckets.authUsers,
  ];
  for (const bucket of other) {
    for (let i = 0; i < 20; i++) backend.put(bucket, `${bucket.name} ${i}`, Buffer.from(`value ${i}`));
  }
  await backend.commit().durable;
  await store.compact(keyCount).done;
  await backend.commit().durable;
  const before = digestOf(backend);
  for (let i = 0; i < 50; i++) put(i);
  await backend.commit().durable;
  writeFileSync(join(directory, 'digests.json'), JSON.stringify({ last: digestOf(backend), before } satisfies Digests));
  await store.close();
  await backend.close();
}

/** Hashes all rows, and checks that range scans and point reads agree. */
function digestOf(backend: Backend): string {
  const hash = createHash('sha256');
  for (const bucket of allBuckets) {
    for (const { key, value } of backend.range(bucket, { from: '' })) {
      const single = backend.get(bucket, key);
      if (single === undefined || !single.equals(value))
        return `a point read and a range scan of ${bucket.name} disagree`;
      hash.update(`${bucket.id} ${key.length} ${value.length} ${key}`, 'latin1').update(value);
    }
  }
  return hash.digest('hex');
}

async function read(directory: string, from: number, to: number, isLive: boolean): Promise<void> {
  const whole = readFileSync(join(directory, 'db'));
  const digests = JSON.parse(readFileSync(join(directory, 'digests.json'), 'utf8')) as Digests;
  const place = join(directory, `copy-${from}`);
  for (let seed = from; seed < to; seed++) {
    mkdirSync(place, { recursive: true });
    const corrupted = corrupt(Buffer.from(whole), new SeededRandom(seed));
    writeFileSync(join(place, 'db'), isLive ? whole : corrupted);
    const outcome = await (isLive
      ? outcomeOfLive(place, corrupted, digests)
      : outcomeOf(place, digests, seed % 2 === 0));
    writeSync(1, `${seed} ${outcome}\n`);
    rmSync(place, { recursive: true });
    if (isLive && outcome !== 'same') process.exit(0);
  }
}

/**
 * Flips a bit, zeroes a sector or swaps two pages. Half of the bit flips target the start of a
 * page, which describes its contents.
 */
function corrupt(bytes: Buffer, random: Random): Buffer {
  const pages = bytes.length / pageBytes;
  const page = random.below(20) === 0 ? random.below(2) : random.below(pages);
  const kind = random.below(10);
  if (kind === 0) {
    const sector = page * pageBytes + sectorBytes * random.below(pageBytes / sectorBytes);
    return bytes.fill(0, sector, sector + sectorBytes);
  }
  if (kind === 1) {
    const other = random.below(pages);
    const kept = Buffer.from(bytes.subarray(page * pageBytes, (page + 1) * pageBytes));
    bytes.copyWithin(page * pageBytes, other * pageBytes, (other + 1) * pageBytes);
    kept.copy(bytes, other * pageBytes);
    return bytes;
  }
  const at = page * pageBytes + random.below(random.below(2) === 0 ? 200 : pageBytes);
  bytes[at]! ^= 1 << random.below(8);
  return bytes;
}

async function outcomeOf(directory: string, digests: Digests, readsValues: boolean): Promise<string> {
  try {
    const found = await readAll(directory, readsValues);
    if (found === digests.last) return 'same';
    return found === digests.before ? 'before' : `wrong ${found}`;
  } catch (error) {
    return error instanceof CorruptionError ? `found ${error.message}` : `wrong ${String(error)}`;
  }
}

async function outcomeOfLive(directory: string, corrupted: Buffer, digests: Digests): Promise<string> {
  const backend = await openBackend(directory);
  const store = await openStore(backend);
  const file = openSync(join(directory, 'db'), 'r+');
  writeSync(file, corrupted, 0, corrupted.length, 0);
  closeSync(file);
  let outcome = 'later';
  try {
    for (const _ of store.scrub());
    if (digestOf(backend) === digests.last) outcome = 'same';
  } catch (error) {
    outcome = error instanceof CorruptionError ? `found ${error.message}` : `wrong ${String(error)}`;
  }
  await store.close();
  await backend.close();
  if (outcome !== 'later') return outcome;
  const atStart = await outcomeOf(directory, digests, true);
  return atStart.startsWith('found') ? 'later' : `wrong at startup: ${atStart}`;
}

/**
 * Reads a store as startup does and scrubs it, then reads it again after commits that reuse free
 * pages.
 */
async function readAll(directory: string, readsValues: boolean): Promise<string> {
  const indexRestore = readsValues ? new IndexRestore(crc32c) : undefined;
  const backend = await openBackend(directory, indexRestore);
  let digest: string;
  try {
    digest = digestOf(backend);
    const store = await openStore(backend, indexRestore);
    for (const _ of store.scrub());
    await store.close();
    for (let batch = 0; batch < 3; batch++) {
      for (let i = 0; i < 60; i++) backend.put(buckets.authRoles, `${batch} ${i}`, Buffer.alloc(300, batch));
      await backend.commit().durable;
    }
    for (const { key } of backend.range(buckets.authRoles, { from: '' })) backend.remove(buckets.authRoles, key);
  } finally {
    await backend.close();
  }
  const again = await openBackend(directory);
  try {
    const later = digestOf(again);
    if (later !== digest) return `contents changed after reopening: ${later}`;
    return (await keepsRest(again)) ? digest : 'rows changed when others were removed';
  } finally {
    await again.close();
  }
}

/** Deletes every other key row, reuses the freed pages, and checks that the rest are intact. */
async function keepsRest(backend: Backend): Promise<boolean> {
  const rows = backend.range(buckets.key, { from: '' });
  for (const [i, { key }] of rows.entries()) {
    if (i % 2 === 0) backend.remove(buckets.key, key);
    if (i % 100 === 0) await backend.commit().durable;
  }
  for (let i = 0; i < 40; i++) {
    backend.put(buckets.authRoles, `later ${i}`, Buffer.alloc(5_000, i));
    await backend.commit().durable;
  }
  const rest = backend.range(buckets.key, { from: '' });
  return (
    rest.length === rows.length >> 1 &&
    rest.every(({ key, value }, i) => {
      const before = rows[2 * i + 1]!;
      return key === before.key && value.equals(before.value);
    })
  );
}

const [mode, directory, from, to] = process.argv.slice(2);
if (mode === 'build') await build(directory!);
else await read(directory!, Number(from), Number(to), mode === 'live');
