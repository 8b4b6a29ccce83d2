/** Starts the worker thread of a member on Node.js. */
import { createRequire } from 'node:module';
import {
  type DataDirReference,
  hasCode,
  isInspected,
  startWorkerThread,
  threadsShareDescriptors,
} from '@quorate/runtime';
import { StartError } from '@quorate/server';
import type { StartThread, ThreadStartup } from './replicas/platform.ts';
import type { Batch } from './replicas/thread/frames.ts';
import { threadProtocolVersion } from './replicas/thread/protocol.ts';

export interface WorkerData {
  readonly version: number;
  /** Undefined for an in-memory member. */
  readonly directory: DataDirReference | undefined;
  readonly startup: ThreadStartup;
}

const missingEntry =
  "thread: true needs quorate's file dist/member-thread.js, which a bundle lacks; mark quorate as external in " +
  "the bundler (in Next.js, set serverExternalPackages: ['quorate']) and deploy it in node_modules, or remove the option";
const denoAdvice =
  'thread: true is not supported on Deno, whose workers do not share file descriptors; remove the option, or use Node.js';
const heapAdvice = 'its heap is full; raise --max-old-space-size, which applies to each thread';

const resolveEntry = (): string => createRequire(import.meta.url).resolve('#member-thread');

/** Throws StartError on Deno, or if `findEntry` does not find the thread's entry file. */
export function prepareWorker(findEntry: () => string = resolveEntry): StartThread {
  if (!threadsShareDescriptors()) throw new StartError(denoAdvice);
  let entry: string;
  try {
    entry = findEntry();
  } catch (cause) {
    throw Object.assign(new StartError(missingEntry), { cause });
  }
  // Turbopack replaces the lookup with the number of a bundled module.
  if (typeof entry !== 'string') throw new StartError(missingEntry);
  return ({ directory }, startup, listener) => {
    const worker = startWorkerThread<Batch, Batch>({
      name: 'quorate member',
      program: { file: entry },
      data: { version: threadProtocolVersion, directory: directory?.(), startup } satisfies WorkerData,
      memoryLimitBytes: startup.memoryLimitBytes,
      receive: (batch) => listener.receive(batch),
      exited: (cause) =>
        listener.exited(hasCode(cause, 'ERR_WORKER_OUT_OF_MEMORY') ? new Error(heapAdvice, { cause }) : cause),
    });
    const { unref, terminate } = worker;
    return { post: (batch) => worker.post(batch, [batch[0].buffer]), unref, terminate, isInspected };
  };
}
