/**
 * An application that embeds a member and mostly reads. It takes the flags of kvd that
 * `FaultInjectedCluster` passes, and appends its calls to `<data directory>.history` in Porcupine's
 * format. A write is recorded before it starts and again when it returns, so a kill loses none.
 *
 * With `--thread`, its member runs in a thread, and it also writes new keys below `once/`, which it
 * appends to `<data directory>.acknowledged`. SIGUSR2 makes it call `process.exit`, and SIGHUP
 * blocks its event loop.
 *
 * With `--cached`, most of its reads can be direct, and it changes keys in every way that
 * the key table must notice.
 */
import { openSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { compare, op, open } from 'quorate';
import { Client } from 'quorate/client';

const names = ['name', 'data-dir', 'listen-client-urls', 'listen-peer-urls', 'initial-cluster', 'snapshot-count'];
const options = Object.fromEntries(names.map((name) => [name, { type: 'string' }]));
const { values: flags } = parseArgs({ options, strict: false });
const history = openSync(`${flags['data-dir']}.history`, 'a');
const keyCount = 4;
/** All processes move to new keys this often, because Porcupine needs short histories per key. */
const epochUs = 5e6;
const writeEveryMs = 50;
/** One process writes one key with a lease in each slot of time. */
const slotUs = 500_000;
/** Keys are read for this many slots, which is longer than their leases last. */
const slotsRead = 8;
const leaseTtl = 2;
const limits = { timeoutMs: 5_000 };
/** Longer than the election timeout. */
const blockMs = 1_800;
/** Makes a write too large for the member's own thread, and fills WAL segments quickly. */
const padding = 'x'.repeat(8_192);
const hasThread = flags.thread === true;
const isCached = flags.cached === true;

process.on('SIGUSR2', () => process.exit());
process.on('SIGHUP', () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockMs));

const members = Object.fromEntries(flags['initial-cluster'].split(',').map((member) => member.split('=')));
const db = await open({
  name: flags.name,
  dataDir: flags['data-dir'],
  listenClientUrls: [flags['listen-client-urls']],
  localReads: flags['local-reads'] === true,
  thread: hasThread,
  tuning: { snapshotCount: Number(flags['snapshot-count']), ...(hasThread && { walSegmentBytes: 1024 * 1024 }) },
  cluster: { members, listenPeerUrls: [flags['listen-peer-urls']] },
});
const remote = new Client({ endpoints: [flags['listen-client-urls']] });

/** The monotonic clock is the same for all processes of a host. */
const nowUs = () => Number(process.hrtime.bigint() / 1_000n);
const below = (count) => Math.floor(Math.random() * count);
const currentPrefix = () => `${Math.floor(nowUs() / epochUs)}/`;
const currentSlot = () => Math.floor(nowUs() / slotUs);
const keyToRead = () =>
  isCached && below(3) === 0 ? `leased/${currentSlot() - below(slotsRead)}` : currentPrefix() + below(keyCount);
const record = (call) => writeSync(history, `${JSON.stringify({ client: process.pid, ...call })}\n`);

async function keepReading(read) {
  for (; ; await sleep(1 + below(4))) {
    const [key, callUs] = [keyToRead(), nowUs()];
    // A failed read says nothing about the store.
    await read(key).then(
      (value = null) => record({ op: 'get', key, value, callUs, returnUs: nowUs() }),
      () => {},
    );
  }
}

/** Records `changes` as the effects of `write`. */
async function recorded(changes, write) {
  const callUs = nowUs();
  for (const change of changes) record({ ...change, callUs, returnUs: null });
  await write().then(
    () => {
      for (const change of changes) record({ ...change, callUs, returnUs: nowUs() });
    },
    () => {},
  );
}

function put(keys, options = {}) {
  const [key, value] = [keys[below(keys.length)], `${process.pid}.${nowUs()}`];
  return recorded([{ op: 'put', key, value }], () => db.kv.put(key, value, options, limits));
}

function deleteOne(keys) {
  const key = keys[below(keys.length)];
  return recorded([{ op: 'delete', key }], () => db.kv.delete(key, {}, limits));
}

function deleteRange(keys) {
  const changes = keys.map((key) => ({ op: 'delete', key }));
  return recorded(changes, () => db.kv.delete(keys[0].slice(0, -1), { prefix: true }, limits));
}

/** Puts one key and deletes another, in either branch of a transaction. */
function transact(keys) {
  const first = below(keys.length);
  const [key, deleted, value] = [keys[first], keys[(first + 1) % keys.length], `${process.pid}.${nowUs()}`];
  const [branch, version] = below(2) === 0 ? ['success', 0] : ['failure', 1];
  const txn = {
    compare: [compare.version('absent', '=', version)],
    [branch]: [op.put(key, value), op.delete(deleted)],
  };
  const changes = [
    { op: 'put', key, value },
    { op: 'delete', key: deleted },
  ];
  return recorded(changes, () => db.kv.txn(txn, limits));
}

async function keepWriting() {
  const others = isCached ? [deleteOne, deleteOne, transact, transact, transact] : [];
  const writes = [deleteRange, ...Array(9).fill(put), ...others];
  for (; ; await sleep(below(2 * writeEveryMs))) {
    const prefix = currentPrefix();
    await writes[below(writes.length)](Array.from({ length: keyCount }, (_, i) => prefix + i));
  }
}

/** Writes the keys of this member's slots. It revokes every other lease, and lets the rest expire. */
async function keepLeasing() {
  const memberNames = Object.keys(members);
  for (let slot = currentSlot() + 1; ; slot = Math.max(slot, currentSlot()) + 1) {
    await sleep(Math.max(slot * slotUs - nowUs(), 0) / 1_000);
    if (memberNames[slot % memberNames.length] !== flags.name) continue;
    const key = `leased/${slot}`;
    // The lease can expire at any time from now on.
    record({ op: 'delete', key, callUs: nowUs(), returnUs: null });
    const lease = await db.lease.grant(leaseTtl, {}, limits).catch(() => undefined);
    if (lease === undefined) continue;
    await put([key], { lease: lease.id });
    if (slot % 2 === 0) continue;
    await sleep(slotUs / 1_000);
    await recorded([{ op: 'delete', key }], () => db.lease.revoke(lease.id, limits));
  }
}

/** Writes each key once, so its version shows whether the write was lost or applied twice. */
async function keepWritingNewKeys() {
  const acknowledged = openSync(`${flags['data-dir']}.acknowledged`, 'a');
  for (; ; await sleep(below(writeEveryMs))) {
    const key = `once/${process.pid}.${nowUs()}`;
    await db.kv.put(key, below(4) === 0 ? padding : '', {}, limits).then(
      () => writeSync(acknowledged, `${key}\n`),
      () => {},
    );
  }
}

const withRevision = (space) => async (key) => (await space.kv.get(key, {}, limits)).kvs[0]?.value.toString();
const valueOnly = (space) => (key) => space.text.get(key, limits);
const otherReads = isCached ? [valueOnly(db), valueOnly(db)] : [valueOnly(remote), withRevision(remote)];
const reads = [valueOnly(db), valueOnly(db), withRevision(db), ...otherReads];
const writers = [keepWriting(), hasThread && keepWritingNewKeys(), isCached && keepLeasing()];
await Promise.all([...writers, ...reads.map(keepReading)]);
