/**
 * The threads that read long lists for a member. The first starts with the first long list, others
 * when all are busy; they keep no process alive that has nothing else to do, and end with the
 * member. Where their program cannot be found, as in a program that a bundler has put into one
 * file, or where one fails, the member's own thread reads lists.
 */
import { createRequire } from 'node:module';
import { availableParallelism } from 'node:os';
import { Worker } from 'node:worker_threads';
import type { LentFile } from '@quorate/backend';
import { Fifo, type Logger } from '@quorate/base';
import type { RowList, WantedRows } from '@quorate/mvcc';
import type { ListThreads } from '@quorate/server';
import type { ListAnswer, ListOrder } from './messages.ts';

/** One core is left to the member's own thread, which can keep about so many busy. */
const threadsMax = Math.min(4, Math.max(1, availableParallelism() - 1));
/** Orders that a thread has at once: the next one lies there when it is done with one. */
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
  /** In the order of the answers. */
  readonly orders: Order[];
}

export class NodeListThreads implements ListThreads {
  readonly #logger: Logger;
  readonly #waiting = new Fifo<Job>();
  #threads: Thread[] = [];
  /** One that is not ready yet; there is only one at a time. */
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
    // Who waits for a list may have nothing else that keeps the process alive.
    if (orders.length === 0) worker.ref();
    orders.push(order);
    const { descriptor, id: fileId } = order.file;
    const columns = Float64Array.from(revisions);
    const message: ListOrder = { descriptor, fileId, revisions: columns, sizeBytes, keysOnly };
    worker.postMessage(message, [columns.buffer]);
  }

  /** Starts another thread, if there may be one. */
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

  /** One that failed is not replaced: what ended it would end the next one, too. */
  #fail(error: unknown): void {
    if (this.#isOver) return;
    const reason = error instanceof Error ? error.message : String(error);
    this.#logger.info('long lists are read by the thread that serves', { reason });
    this.close().catch(() => {});
  }
}

async function endThread({ worker, orders }: Thread): Promise<void> {
  const open = orders.splice(0);
  for (const { done } of open) setImmediate(done, undefined);
  await worker.terminate();
  // It reads no more.
  for (const { file } of open) file.close();
}

function bufferOf({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}
