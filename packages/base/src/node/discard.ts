/** Frees large buffers without waiting for V8, which lets 64 MiB of them accumulate in each thread. */
import { MessageChannel, type MessagePort } from 'node:worker_threads';

/** Smaller buffers may come from a pool, and are not worth the call. */
const keptBytesMax = 64 * 1024;

let closedPort: MessagePort | undefined;

/**
 * Frees the memory of `bytes` immediately, if it is large and shares its ArrayBuffer with nothing
 * else. The caller must own it, because every view of it becomes empty.
 */
export function discard(bytes: Uint8Array): void {
  if (bytes.length <= keptBytesMax || bytes.length !== bytes.buffer.byteLength) return;
  if (closedPort === undefined) {
    closedPort = new MessageChannel().port1;
    closedPort.close();
  }
  // A closed port still detaches what it transfers. Node.js 20 has no `ArrayBuffer.prototype.transfer`.
  closedPort.postMessage(undefined, [bytes.buffer as ArrayBuffer]);
}
