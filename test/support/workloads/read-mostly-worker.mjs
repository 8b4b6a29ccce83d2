/**
 * An application that embeds a member and mostly reads. It takes the flags of kvd that
 * `FaultyCluster` passes, and appends its calls to `<data directory>.history` in Porcupine's
 * format. A write is recorded before it starts and again when it returns, so a kill loses none.
 *
 * With `--thread`, its member runs in a thread, and it also writes new keys below `once/`, which it
 * appends to `<data directory>.acknowledged`. SIGUSR2 makes it call `process.exit`, and SIGHUP
 * blocks its event loop.
 */
import { openSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { open } from 'quorate';
import { Client } from 'quorate/client';

const names = ['name', 'data-dir', 'listen-client-urls', 'listen-peer-urls', 'initial-cluster', 'snapshot-count'];
const options = Object.fromEntries(names.map((name) => [name, { type: 'string' }]));
const { values: flags } = parseArgs({ options, strict: false });
const history = openSync(`${flags['data-dir']}.history`, 'a');
const keyCount = 4;
/** All processes move to new keys this often, because Porcupine needs short histories per key. */
const epochUs = 5e6;
const writeEveryMs = 50;
const limits = { timeoutMs: 5_000 };
/** Longer than the election timeout. */
const blockMs = 1_800;
/** Makes a write too large for the member's own thread, and fills WAL segments quickly. */
const padding = 'x'.repeat(8_192);
const hasThread = flags.thread === true;

process.on('SIGUSR2', () => process.exit());
process.on('SIGHUP', () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockMs));

const db = await open({
  name: flags.name,
  dataDir: flags['data-dir'],
  listenClientUrls: [flags['listen-client-urls']],
  localReads: flags['local-reads'] === true,
  thread: hasThread,
  tuning: { snapshotCount: Number(flags['snapshot-count']), ...(hasThread && { walSegmentBytes: 1024 * 1024 }) },
  cluster: {
    members: Object.fromEntries(flags['initial-cluster'].split(',').map((member) => member.split('='))),
    listenPeerUrls: [flags['listen-peer-urls']],
  },
});
const remote = new Client({ endpoints: [flags['listen-client-urls']] });

/** The monotonic clock is the same for all processes of a host. */
const nowUs = () => Number(process.hrtime.bigint() / 1_000n);
const below = (count) => Math.floor(Math.random() * count);
const currentPrefix = () => `${Math.floor(nowUs() / epochUs)}/`;
const record = (call) => writeSync(history, `${JSON.stringify({ client: process.pid, ...call })}\n`);

async function keepReading(read) {
  for (; ; await sleep(1 + below(4))) {
    const [key, callUs] = [currentPrefix() + below(keyCount), nowUs()];
    // A failed read says nothing about the store.
    await read(key).then(
      (value = null) => record({ op: 'get', key, value, callUs, returnUs: nowUs() }),
      () => {},
    );
  }
}

async function keepWriting() {
  for (; ; await sleep(below(2 * writeEveryMs))) {
    const [prefix, callUs] = [currentPrefix(), nowUs()];
    const [key, value] = [prefix + below(keyCount), `${process.pid}.${callUs}`];
    const isPut = below(10) > 0;
    const calls = isPut
      ? [{ op: 'put', key, value, callUs }]
      : Array.from({ length: keyCount }, (_, i) => ({ op: 'delete', key: prefix + i, callUs }));
    for (const call of calls) record({ ...call, returnUs: null });
    await (isPut ? db.text.put(key, value, limits) : db.kv.delete(prefix, { prefix: true }, limits)).then(
      () => {
        for (const call of calls) record({ ...call, returnUs: nowUs() });
      },
      () => {},
    );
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
const reads = [valueOnly(db), valueOnly(db), withRevision(db), valueOnly(remote), withRevision(remote)];
await Promise.all([keepWriting(), hasThread && keepWritingNewKeys(), ...reads.map(keepReading)]);
