/**
 * One process of the fleet soak test. It increments its own counter, which it watches, and reads
 * and writes shared registers. It exits with code 1 at the first failed call or wrong count.
 *
 * It prints each register call as JSON when it starts and when it returns, and its counter after
 * each increment. The input line `leave` makes it leave the fleet, and `stop` ends its calls.
 * It closes its handle when its input ends.
 *
 * Usage: fleet-worker.mjs NUMBER OPTIONS_JSON
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { open } from 'quorate';

const pauseMs = 400;
const registerCount = 8;
const client = Number(process.argv[2]);
const counter = `counters/${client}`;
// The monotonic clock is the same in all processes of a machine.
const nowUs = () => Number(process.hrtime.bigint() / 1_000n);
// Synchronous, so that a killed process has reported everything that it began.
const report = (message) => writeSync(1, `${JSON.stringify(message)}\n`);

const db = await open(JSON.parse(process.argv[3]));
let isRunning = true;
const input = createInterface({ input: process.stdin }).on('line', async (line) => {
  if (line === 'stop') isRunning = false;
  else await db.leave({ timeoutMs: 120_000 }).then(() => report({ done: line }));
});
const inputEnded = once(input, 'close');

const watching = watchCounter((await db.maintenance.status()).header.revision + 1);
for (let count = 1; isRunning; count++) {
  const startUs = nowUs();
  assert.equal(await db.json.update(counter, (value = 0) => value + 1), count, 'an increment was lost or duplicated');
  report({ count, tookUs: nowUs() - startUs, isVoter: db.memberId !== 0n });
  await useRegister(`${client}-${count}`);
  await sleep(Math.random() * 2 * pauseMs);
}
report({ done: 'stop' });
await inputEnded;
await db.close();
await watching;

async function useRegister(value) {
  const key = `registers/${Math.floor(Math.random() * registerCount)}`;
  const isWrite = Math.random() < 0.5;
  const call = { client, key, op: isWrite ? 'put' : 'get', value, callUs: nowUs() };
  if (isWrite) {
    report({ call });
    await db.kv.put(key, value);
  } else call.value = (await db.text.get(key)) ?? null;
  report({ call: { ...call, ok: true, returnUs: nowUs() } });
}

async function watchCounter(startRevision) {
  let last = 0;
  for await (const update of db.watch(counter, { startRevision })) {
    for (const { kv } of update.events ?? [])
      assert.equal(Number(kv.value), ++last, 'the watch missed or repeated a change');
  }
}
