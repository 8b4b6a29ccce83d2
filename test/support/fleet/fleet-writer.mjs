/**
 * One replica of a ProcessFleet. It writes unique keys, and reports each acknowledged one. It
 * responds to the commands below, and exits when its parent disconnects.
 *
 * Usage: fleet-writer.mjs LIBRARY OPTIONS_JSON
 */
import { randomUUID } from 'node:crypto';
import { open as openFile } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

const pauseMs = 200;
/** More than the I/O threads that any process has. */
const blockedThreads = 64;

process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'));
const { open } = await import(process.argv[2]);
const db = await open(JSON.parse(process.argv[3]));
const commands = {
  status: () => db.cluster.fleetStatus(),
  put: (key, value) => db.text.put(key, value),
  // A voter responds from its own store.
  read: async () => {
    await db.kv.get('ledger/');
    const { kvs } = await db.kv.get('ledger/', { prefix: true, serializable: db.memberId !== 0n });
    return Object.fromEntries(kvs.map(({ key, value }) => [String(key), String(value)]));
  },
  hangDisk: (fifo) => {
    for (let i = 0; i < blockedThreads; i++) openFile(fifo, 'r', () => {});
  },
  close: () => db.close(),
};
process.on('message', async ({ id, command, args }) => {
  try {
    process.send({ id, result: await commands[command](...args) });
  } catch (error) {
    process.send({ id, error: String(error) });
  }
});

for (;;) {
  const written = `ledger/${randomUUID()}`;
  // A failed write has an unknown outcome, so nothing is expected of it.
  await db.text.put(written, written).then(
    () => process.send({ written }),
    () => {},
  );
  await sleep(pauseMs);
}
