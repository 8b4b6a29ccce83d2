/** Entry point of the worker thread that runs the replica of `open({ thread: true })`. */
import { nextTick } from 'node:process';
import { microtask } from '@quorate/base';
import { limitThreadGarbage, parentThread } from '@quorate/runtime';
import { hostReplica } from './locked-replica.ts';
import { threadPlatform } from './node-platform.ts';
import type { WorkerData } from './node-thread.ts';
import type { Batch } from './thread/frames.ts';
import { threadProtocolVersion } from './thread/protocol.ts';

// The parent of the first protocol version passes no data this way.
const parent = parentThread<WorkerData | undefined, Batch, Batch>();
if (parent.data?.version !== threadProtocolVersion)
  throw new Error('another version of quorate was installed while this process was running; restart it');

const { directory, startup } = parent.data;
if (startup.memoryLimitBytes !== undefined) limitThreadGarbage(startup.memoryLimitBytes);
const host = hostReplica(threadPlatform(directory), startup, {
  post: (batch) => parent.post(batch, [batch[0].buffer]),
  // A tick that a microtask schedules runs after all other microtasks.
  afterTurn: (fn) => microtask(() => nextTick(fn)),
});
parent.listen((batch) => host.receive(batch));
