/** Entry point of the worker thread that runs the replica of `open({ thread: true })`. */
import { nextTick } from 'node:process';
import { parentPort, workerData } from 'node:worker_threads';
import { microtask } from '@quorate/base';
import { hostReplica } from './locked-replica.ts';
import { threadPlatform } from './node-platform.ts';
import type { WorkerData } from './node-thread.ts';
import type { Batch } from './thread/frames.ts';
import { threadProtocolVersion } from './thread/protocol.ts';

const { version, directory, startup } = workerData as WorkerData;
if (version !== threadProtocolVersion)
  throw new Error('another version of quorate was installed while this process was running; restart it');

const port = parentPort!;
const host = hostReplica(threadPlatform(directory), startup, {
  post: (batch) => port.postMessage(batch, [batch[0].buffer]),
  // A tick that a microtask schedules runs after all other microtasks.
  afterTurn: (fn) => microtask(() => nextTick(fn)),
});
port.on('message', (batch: Batch) => host.receive(batch));
