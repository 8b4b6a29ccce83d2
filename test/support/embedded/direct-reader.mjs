/**
 * One process of a shared directory. It keeps rewriting a pair of keys of its own in one transaction, and reads the
 * pairs of all processes and some keys that never change. Writers record each acknowledged version in a file, so a
 * reader knows the oldest one that it may see. It throws at the first stale or torn read.
 *
 * Usage: direct-reader.mjs LIBRARY SLOT VERSIONS_FILE OPTIONS_JSON
 */
import assert from 'node:assert/strict';
import { openSync, readSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

const [library, slot, versionsFile, options] = process.argv.slice(2);
const { compare, op, open } = await import(library);
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const db = await open({ ...JSON.parse(options), shared: true, logger });
const versions = openSync(versionsFile, 'r+');
const [slotCount, constantCount, limits] = [3, 500, { timeoutMs: 2_000 }];
const below = (limit) => Math.floor(Math.random() * limit);
const pairOf = (number) => [`${number}/a`, `${number}/b`];
/** Some values need overflow pages. */
const textOf = (key, version) => `${version} ${key} `.repeat(version % 7 === 0 ? 1_000 : 20);
const ignore = () => {};
let directCount = 0;

process.on('disconnect', () => process.exit());
process.on('message', async (command) => {
  if (command === 'defragment') await db.compact().then(() => db.maintenance.defragment());
  process.send({ directCount, isOwner: db.isOwner });
});
if ((await db.text.get('constant/0')) === undefined)
  await db.text.putAll(Array.from({ length: constantCount }, (_, i) => [`constant/${i}`, textOf(`constant/${i}`, i)]));
process.send({ directCount, isOwner: db.isOwner });
await Promise.all([keepWriting(), keepReading()]);

async function keepWriting() {
  const keys = pairOf(slot);
  for (; ; await sleep(below(200))) {
    const version = (await db.kv.get(keys[0], undefined, limits).catch(ignore))?.kvs[0]?.version ?? 0;
    const success = keys.map((key) => op.put(key, textOf(key, version + 1)));
    const txn = await db.kv.txn({ compare: [compare.version(keys[0], '=', version)], success }, limits).catch(ignore);
    if (txn?.succeeded) writeSync(versions, new Uint32Array([version + 1]), 0, 4, 4 * Number(slot));
  }
}

async function keepReading() {
  for (; ; await sleep(1)) {
    const number = below(slotCount);
    const keys = pairOf(number).slice(below(2));
    const constant = below(constantCount);
    if (below(300) === 0) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, below(600));
    const floor = acknowledgedVersionOf(number);
    const values = await counted(
      keys.length === 1 ? db.text.get(keys[0], limits).then((value) => [value]) : db.text.getMany(keys, limits),
    );
    if (values === undefined) continue;
    const version = Number.parseInt(values[0] ?? '0', 10);
    assert(version >= floor, `read version ${version} of ${keys} after version ${floor} was acknowledged`);
    assert.deepEqual(values, version === 0 ? keys.map(ignore) : keys.map((key) => textOf(key, version)));
    const others = await counted(db.text.getMany([`constant/${constant}`, `absent/${constant}`], limits));
    if (others !== undefined) assert.deepEqual(others, [textOf(`constant/${constant}`, constant), undefined]);
  }
}

/** A read of a file can be torn by a write, but two of them not alike. */
function acknowledgedVersionOf(number) {
  const [one, other] = [new Uint32Array(1), new Uint32Array(1)];
  for (const target of [one, other]) readSync(versions, target, 0, 4, 4 * number);
  return Math.min(one[0], other[0]);
}

/** Resolves with undefined if the read fails. Only a read without a request resolves within microtasks. */
async function counted(reading) {
  let isDone = false;
  const result = reading.catch(ignore);
  reading.then(() => (isDone = true), ignore);
  for (let i = 0; i < 50 && !isDone; i++) await undefined;
  if (isDone && !db.isOwner) directCount++;
  return result;
}
