/**
 * One application of the full-disk scenario. It puts a new key at each interval, ignores failed puts,
 * and reports the acknowledged ones. In a cluster, it also keeps acquiring one lock, and reports when it
 * held it. It has no `onFatal`, so a fatal error ends the process.
 *
 * Usage: fork it with the arguments KEY_PREFIX INTERVAL_MS OPTIONS_JSON.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { open } from 'quorate';

const [prefix, intervalMs, options] = process.argv.slice(2);
/** Each value fills a whole page, so that most commits grow the store's file. */
const valueFor = (key) => key.padEnd(2_500, key);

process.on('disconnect', () => process.exit(1));
const log = (message, fields) => process.send({ logged: message, reason: fields?.reason });
const db = await open({ ...JSON.parse(options), logger: { debug() {}, info() {}, warn: log, error: log } });
log('opened');

let count = 0;
const writing = setInterval(async () => {
  const [key, startedMs] = [`${prefix}/${count++}`, Date.now()];
  try {
    await db.text.put(key, valueFor(key), { timeoutMs: 5_000 });
    process.send({ acknowledged: key, startedMs, isLeader: db.isLeader });
  } catch (error) {
    // Only the advice tells a real ENOSPC from a predicted one.
    process.send({ rejected: error.message.includes('inodes') ? 'ENOSPC' : (error.code ?? error.name) });
  }
}, Number(intervalMs));

/** All processes of a host share this clock. */
const monotonicMs = () => Number(process.hrtime.bigint()) / 1e6;

async function contend() {
  for (;;) {
    const requestedMs = Date.now();
    const hold = async ({ signal }) => {
      const fromMs = monotonicMs();
      await sleep(100);
      const untilMs = monotonicMs();
      // After a pause of this process, the overdue timer that aborts the signal fires first.
      await sleep(1);
      if (!signal.aborted) process.send({ held: { requestedMs, fromMs, untilMs } });
    };
    await db.withLock('lock', hold, { ttl: 3 }).catch(() => sleep(100));
  }
}
if (JSON.parse(options).cluster !== undefined) void contend();

process.on('message', async ({ transferTo, lists }) => {
  if (lists) {
    clearInterval(writing);
    const stored = await db.text.map('');
    process.send({ intactKeys: [...stored.keys()].filter((key) => stored.get(key) === valueFor(key)) });
    return;
  }
  try {
    const { members } = await db.cluster.memberList();
    await db.maintenance.moveLeader(members.find(({ name }) => name === transferTo).id);
  } catch (error) {
    // The scenario repeats its request until the leader has changed.
    log('failed to transfer leadership', { reason: error.message });
  }
});
