/**
 * Checks that an installed package keeps its keys and jobs through a kill, a takeover and a restore,
 * with `shared` and `thread`. check-install.mjs copies this file into its project and runs it there.
 */
import assert from 'node:assert/strict';
import { execFile, fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { open } from 'quorate';
import { Queue } from 'quorate/queue';

const options = { dataDir: 'store', shared: true, thread: true };
const writesPerOwner = 20;

if (process.argv[2] === 'owner') await own();
else await check();

async function check() {
  await kill(await startOwner());
  const owner = await startOwner();
  const db = await open(options);
  assert.equal(await db.json.get('count'), 2 * writesPerOwner);
  report('acknowledged writes survive a kill');

  await kill(owner);
  assert.equal(await db.json.get('count', { timeoutMs: 60_000 }), 2 * writesPerOwner);
  await db.json.put('count', 0);
  report('another process takes over from a killed owner');

  const queue = new Queue(db, 'jobs');
  const worker = queue.work((job) => job.data);
  assert.deepEqual(await Promise.all(['0', `${writesPerOwner}`].map((id) => queue.result(id))), ['job', 'job']);
  await worker.close();
  report('the jobs of killed workers run again');

  await db.text.put('backup', 'before');
  await kvctl('--data-dir', options.dataDir, 'snapshot', 'save', 'backup.db');
  await db.text.put('backup', 'after');
  await db.close();
  await kvctl('snapshot', 'restore', 'backup.db', '--data-dir', 'restored');
  const restored = await open({ ...options, dataDir: 'restored' });
  assert.deepEqual([await restored.json.get('count'), await restored.text.get('backup')], [0, 'before']);
  await restored.close();
  report('kvctl saves and restores a snapshot');
}

/** Increments the counter, and starts a job that never finishes. Its id is the counter's earlier value. */
async function own() {
  // A failed check must not leave this process behind.
  process.once('disconnect', () => process.exit(1));
  const db = await open(options);
  const id = String((await db.json.get('count')) ?? 0);
  for (let i = 0; i < writesPerOwner; i++) await db.json.update('count', (count = 0) => count + 1);
  const queue = new Queue(db, 'jobs');
  await queue.add('job', { id, keepResultMs: 600_000, backoffMs: 0 });
  queue.work(() => new Promise(() => process.send('working')), { ttl: 2 });
}

function startOwner() {
  const child = fork(fileURLToPath(import.meta.url), ['owner']);
  return new Promise((resolve, reject) => {
    child.once('message', () => resolve(child));
    child.once('exit', (code) => reject(new Error(`the owner exited with code ${code}`)));
  });
}

async function kill(child) {
  child.kill('SIGKILL');
  await once(child, 'exit');
}

function kvctl(...args) {
  const program = join('node_modules', 'quorate', 'packages', 'quorate', 'bin', 'kvctl.cjs');
  return promisify(execFile)(process.execPath, [program, ...args]);
}

function report(fact) {
  console.log(`${process.platform}: ${fact}`);
}
