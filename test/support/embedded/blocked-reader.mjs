/**
 * Attaches to a shared directory, reads a key without a request, and reads it again after blocking its event loop
 * until a file exists. Its clocks stand still while it is blocked, so that its read lease cannot
 * hide a stale read, however long a takeover takes.
 */
import { existsSync, writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

const clocks = Object.getPrototypeOf(performance);
const [monotonicMs, wallMs] = [clocks.now.bind(performance), Date.now];
let blockedMs = 0;
clocks.now = () => monotonicMs() - blockedMs;
Date.now = () => wallMs() - Math.floor(blockedMs);
const silent = { debug() {}, info() {}, warn() {}, error: console.error };

/** Only a hit resolves without an event loop iteration. */
async function isHit(db) {
  let isDone = false;
  const reading = db.text.get('key').then(() => (isDone = true));
  for (let i = 0; i < 50; i++) await undefined;
  const wasDone = isDone;
  await reading;
  return wasDone;
}

function blockUntil(file) {
  const startMs = monotonicMs();
  const parentPid = process.ppid;
  writeSync(1, 'blocked\n');
  while (!existsSync(file) && process.ppid === parentPid)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5);
  blockedMs += monotonicMs() - startMs;
}

for await (const line of createInterface({ input: process.stdin })) {
  const { dataDir, resumeFile, library } = JSON.parse(line);
  const { open } = await import(library);
  const db = await open({ dataDir, shared: true, logger: silent });
  while (!(await isHit(db))) await sleep(10);
  blockUntil(resumeFile);
  const value = await db.text.get('key', { timeoutMs: 100_000 });
  await db.close();
  writeSync(1, `${value}\n`);
}
