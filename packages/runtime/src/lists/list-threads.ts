/**
 * A pool of worker threads that read large range responses. The first worker starts on the first
 * such request, and more start when all are busy. Idle workers do not keep the process alive. If
 * the worker script is missing, as in a single-file bundle, or a worker fails, the main thread does
 * the reads.
 */
import { createRequire } from 'node:module';
import { availableParallelism } from 'node:os';
import { Worker } from 'node:worker_threads';
import type { LentFile } from '@quorate/backend';
import { Fifo, type Logger } from '@quorate/base';
import type { RowList, WantedRows } from '@quorate/mvcc';
import type { ListThreads } from '@quorate/server';
import type { ListAnswer, ListOrder } from './messages.ts';

/** Leaves one core for the main thread, which can keep about four workers busy. */
const threadsMax = Math.min(4, Math.max(1, availableParallelism() - 1));
/** Maximum requests in flight per worker. With two, the next one is queued when it finishes. */
const ordersMax = 2;

const findProgram = (): string => createRequire(import.meta.url).resolve('#list-thread');

interface Job {
  readonly wanted: WantedRows;
  readonly lend: () => LentFile | undefined;
  readonly done: (list: RowList | undefined) => void;
}

interface Order {
  readonly file: LentFile;
  readonly done: Job['done'];
}

interface Thread {
  readonly worker: Worker;
  /** Requests in flight, in the order of their responses. */
  readonly orders: Order[];
}

export class NodeListThreads implements ListThreads {
  readonly #logger: Logger;
  readonly #waiting = new Fifo<Job>();
  #threads: Thread[] = [];
  /** The worker that is starting. Only one starts at a time. */
  #starting: Worker | undefined;
  #isOver = false;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  areReady(): boolean {
    if (this.#threads.length > 0) return true;
    this.#start();
    return false;
  }

  read(wanted: WantedRows, lend: Job['lend'], done: Job['done']): void {
    this.#waiting.push({ wanted, lend, done });
    this.#giveOut();
  }

  async close(): Promise<void> {
    this.#isOver = true;
    const threads = this.#threads;
    this.#threads = [];
    this.#giveOut();
    await Promise.all([...threads.map(endThread), this.#starting?.terminate()]);
  }

  #giveOut(): void {
    while (this.#waiting.length > 0) {
      const [first, ...others] = this.#threads;
      const idlest = others.reduce((best, one) => (one.orders.length < best!.orders.length ? one : best), first);
      if (idlest !== undefined && idlest.orders.length >= ordersMax) {
        this.#start();
        return;
      }
      const { wanted, lend, done } = this.#waiting.shift()!;
      const file = idlest === undefined ? undefined : lend();
      if (idlest === undefined || file === undefined) setImmediate(done, undefined);
      else this.#order(idlest, wanted, { file, done });
    }
  }

  #order({ worker, orders }: Thread, { revisions, sizeBytes, keysOnly }: WantedRows, order: Order): void {
    // The caller may have nothing else that keeps the process alive while it waits.
    if (orders.length === 0) worker.ref();
    orders.push(order);
    const { descriptor, id: fileId } = order.file;
    const columns = Float64Array.from(revisions);
    const message: ListOrder = { descriptor, fileId, revisions: columns, sizeBytes, keysOnly };
    worker.postMessage(message, [columns.buffer]);
  }

  /** Starts another worker if the pool is not full. */
  #start(): void {
    if (this.#isOver || this.#starting !== undefined || this.#threads.length >= threadsMax) return;
    try {
      const worker = new Worker(findProgram(), { execArgv: [], name: 'lists' });
      this.#starting = worker;
      worker.unref();
      worker.on('error', (error) => this.#fail(error));
      worker.once('message', () => this.#started(worker));
    } catch (error) {
      this.#fail(error);
    }
  }

  #started(worker: Worker): void {
    this.#starting = undefined;
    if (this.#isOver) return;
    const thread: Thread = { worker, orders: [] };
    worker.on('message', (answer: ListAnswer) => this.#answered(thread, answer));
    this.#threads.push(thread);
    this.#giveOut();
  }

  #answered(thread: Thread, answer: ListAnswer): void {
    const order = thread.orders.shift();
    if (order === undefined) return;
    if (thread.orders.length === 0) thread.worker.unref();
    order.file.close();
    this.#giveOut();
    order.done(answer === undefined ? undefined : { ...answer, bytes: bufferOf(answer.bytes) });
  }

  /** Shuts the pool down after a worker fails, because a replacement would fail the same way. */
  #fail(error: unknown): void {
    if (this.#isOver) return;
    const reason = error instanceof Error ? error.message : String(error);
    this.#logger.info('worker threads are unavailable: reading large ranges on the main thread', { reason });
    this.close().catch(() => {});
  }
}

async function endThread({ worker, orders }: Thread): Promise<void> {
  const open = orders.splice(0);
  for (const { done } of open) setImmediate(done, undefined);
  await worker.terminate();
  // The files can be released now that the worker has stopped reading.
  for (const { file } of open) file.close();
}

function bufferOf({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}
