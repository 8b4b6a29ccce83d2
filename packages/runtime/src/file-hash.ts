/** Hashes a large file on a worker thread, so that the caller can process it concurrently. */
import { Worker } from 'node:worker_threads';

/** The worker's source is inline, so that it also works in a bundle. */
const program = `
const { createHash } = require('node:crypto');
const { readSync } = require('node:fs');
const { parentPort, workerData: { descriptor, length } } = require('node:worker_threads');
const hash = createHash('sha256');
const piece = Buffer.allocUnsafeSlow(1024 * 1024);
for (let at = 0; at < length; ) {
  const count = readSync(descriptor, piece, 0, Math.min(piece.length, length - at), at);
  if (count === 0) break;
  hash.update(piece.subarray(0, count));
  at += count;
}
parentPort.postMessage(hash.digest());`;

/** Returns the SHA-256 of the first `length` bytes of a file, which must stay open until then. */
export function sha256InThread(descriptor: number, length: number): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const worker = new Worker(program, { eval: true, execArgv: [], workerData: { descriptor, length } });
    worker.once('message', (digest: Uint8Array) => resolve(Buffer.from(digest)));
    worker.once('error', reject);
  });
}
