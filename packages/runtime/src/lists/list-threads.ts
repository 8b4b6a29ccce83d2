/**
 * A pool of worker threads that read large range responses. The first worker starts on the first
 * such request, and more start when all are busy. Idle workers do not keep the process alive. If
 * the worker script is missing, as in a single-file bundle, or a worker fails, the main thread does
 * the reads.
 */
import { createRequire } from 'node:module';
import { availableParallelism } from 'node:os';
import type { PinnedRows } from '@quorate/backend';
import { Fifo, type Logger } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import type { RowList, WantedRows } from '@quorate/mvcc';
import type { ListThreads } from '@quorate/server';
import { startWorkerThread, type WorkerThread } from '../worker-thread.ts';
import type { ListRequest, ListResponse } from './messages.ts';

/** Leaves one core for the main thread, which can keep about four workers busy. */
const threadsMax = Math.min(4, Math.max(1, availableParallelism() - 1));
/** Maximum requests in flight per worker. With two, the next one is queued when it finishes. */
const requestsMax = 2;

const findProgram = (): string => createRequire(import.meta.url).resolve('#list-thread');

interface Job {
  readonly wanted: WantedRows;
  readonly pin: () => PinnedRows | undefined;
  readonly done: (list: RowList | undefined) => void;
}

interface PendingRead {
  readonly file: PinnedRows;
  readonly done: Job['done'];
}

interface Thread {
  readonly worker: WorkerThread<ListRequest>;
  /** Requests in flight, in the order of their responses. */
  readonly pending: PendingRead[];
}

export class NodeListThreads implements ListThreads {
  readonly #logger: Logger;
  readonly #waiting = new Fifo<Job>();
  #threads: Thread[] = [];
  /** The worker that is starting. Only one starts at a time. */
  #starting: Thread['worker'] | undefined;
  #isClosed = false;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  areReady(): boolean {
    if (this.#threads.length > 0) return true;
    this.#start();
    return false;
  }

  read(wanted: WantedRows, pin: Job['pin'], done: Job['done']): void {
    this.#waiting.push({ wanted, pin, done });
    this.#dispatch();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const threads = this.#threads;
    this.#threads = [];
    this.#dispatch();
    await Promise.all([...threads.map(stopThread), this.#starting?.terminate()]);
  }

  #dispatch(): void {
    while (this.#waiting.length > 0) {
      const [first, ...others] = this.#threads;
      const idlest = others.reduce((best, one) => (one.pending.length < best!.pending.length ? one : best), first);
      if (idlest !== undefined && idlest.pending.length >= requestsMax) {
        this.#start();
        return;
      }
      const { wanted, pin, done } = this.#waiting.shift()!;
      const file = idlest === undefined ? undefined : pin();
      if (idlest === undefined || file === undefined) nodeClock.soon(() => done(undefined));
      else this.#send(idlest, wanted, { file, done });
    }
  }

  #send({ worker, pending }: Thread, { revisions, sizeBytes, keysOnly }: WantedRows, read: PendingRead): void {
    // The caller may have nothing else that keeps the process alive while it waits.
    if (pending.length === 0) worker.ref();
    pending.push(read);
    const columns = Float64Array.from(revisions);
    const message: ListRequest = { source: read.file.source, revisions: columns, sizeBytes, keysOnly };
    worker.post(message, [columns.buffer]);
  }

  /** Starts another worker if the pool is not full. */
  #start(): void {
    if (this.#isClosed || this.#starting !== undefined || this.#threads.length >= threadsMax) return;
    try {
      const worker = startWorkerThread<ListRequest, ListResponse | 'ready'>({
        name: 'lists',
        program: { file: findProgram() },
        receive: (message) => (message === 'ready' ? this.#started(thread) : this.#onResponse(thread, message)),
        exited: (cause) => this.#fail(cause),
      });
      const thread: Thread = { worker, pending: [] };
      this.#starting = worker;
      worker.unref();
    } catch (error) {
      this.#fail(error);
    }
  }

  #started(thread: Thread): void {
    this.#starting = undefined;
    if (this.#isClosed) return;
    this.#threads.push(thread);
    this.#dispatch();
  }

  #onResponse(thread: Thread, response: ListResponse): void {
    const read = thread.pending.shift();
    if (read === undefined) return;
    if (thread.pending.length === 0) thread.worker.unref();
    read.file.close();
    this.#dispatch();
    read.done(response === undefined ? undefined : { ...response, bytes: bufferOf(response.bytes) });
  }

  /** Shuts the pool down after a worker fails, because a replacement would fail the same way. */
  #fail(error: unknown): void {
    if (this.#isClosed) return;
    const reason = error instanceof Error ? error.message : String(error);
    this.#logger.info('worker threads are unavailable: reading large ranges on the main thread', { reason });
    this.close().catch(() => {});
  }
}

async function stopThread({ worker, pending }: Thread): Promise<void> {
  const open = pending.splice(0);
  for (const { done } of open) nodeClock.soon(() => done(undefined));
  await worker.terminate();
  // The files can be released now that the worker has stopped reading.
  for (const { file } of open) file.close();
}

function bufferOf({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}
