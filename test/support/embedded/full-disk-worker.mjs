/**
 * One application of the full-disk scenario. It puts a new key at each interval, ignores failed puts,
 * and reports the acknowledged ones. It has no `onFatal`, so a fatal error ends the process.
 *
 * Usage: fork it with the arguments KEY_PREFIX INTERVAL_MS OPTIONS_JSON.
 */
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
