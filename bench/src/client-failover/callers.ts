/** The kinds of callers. Each tick starts an operation, whether or not the previous one has completed. */
import type { Client } from 'quorate/client';
import type { Queue } from 'quorate/queue';
import type { Operation } from './report.ts';

export const callerKinds = ['reads', 'writes', 'watch', 'follow', 'lock', 'queue worker', 'held lock'] as const;

/** The classes of the checkout that is measured. */
export interface Library {
  readonly Client: typeof Client;
  readonly Queue: typeof Queue;
}

export interface CallerOptions {
  readonly library: Library;
  /** The client that is measured. */
  readonly db: Client;
  /** A client of the healthy members, which writes what `db` waits for. */
  readonly direct: Client;
  /** A unique name for its keys. */
  readonly name: string;
}

export interface Caller {
  readonly operations: readonly Operation[];
  /** The distinct errors so far. */
  readonly errors: ReadonlySet<string>;
  /** Set only by the caller that holds a lock and does nothing else. */
  readonly isLockHeld: boolean | undefined;
  tick(): void;
}

/** Resolves once the caller's streams are open. */
export async function startCaller(kind: (typeof callerKinds)[number], options: CallerOptions): Promise<Caller> {
  const { library, db, direct, name } = options;
  const operations: { startedMs: number; doneMs: number }[] = [];
  const errors = new Set<string>();
  const fail = (error: unknown): void => void (error !== undefined && errors.add(String(error)));
  const done = (n: number): void => {
    operations[n]!.doneMs = Math.min(operations[n]!.doneMs, performance.now());
  };
  const callerOf = (start: (n: number) => Promise<unknown>): Caller => ({
    operations,
    errors,
    isLockHeld: undefined,
    tick() {
      operations.push({ startedMs: performance.now(), doneMs: Number.POSITIVE_INFINITY });
      start(operations.length - 1).catch(fail);
    },
  });
  const publish = (n: number): Promise<unknown> => direct.text.put(`${name}/${n}`, String(n));

  switch (kind) {
    case 'reads':
      return callerOf((n) => db.text.get(name, { timeoutMs: 3_000 }).then(() => done(n)));
    case 'writes':
      return callerOf((n) => db.text.put(name, String(n)).then(() => done(n)));
    case 'watch': {
      const changes = db.text.watch(`${name}/`);
      await changes.created;
      const read = async (): Promise<void> => {
        for await (const { value } of changes) done(Number(value));
      };
      read().catch(fail);
      return callerOf(publish);
    }
    case 'follow':
      await db.text.follow(`${name}/`, { onChange: ({ value }) => done(Number(value)), onProblem: fail });
      return callerOf(publish);
    case 'lock':
      await db.withLock(`${name}/first`, () => {});
      return callerOf((n) => db.withLock(`${name}/${n}`, () => done(n)));
    case 'queue worker': {
      const queueName = name.replaceAll(' ', '-');
      const producer = new library.Queue<number>(direct, queueName);
      await producer.add(-1);
      await new Promise<void>((started) => {
        const handle = ({ data }: { data: number }): void => (data < 0 ? started() : done(data));
        new library.Queue<number>(db, queueName).work(handle, { concurrency: 10, onProblem: fail });
      });
      return callerOf((n) => producer.add(n));
    }
    case 'held lock': {
      const signal = await new Promise<AbortSignal>((resolve, reject) => {
        const hold = (lock: { signal: AbortSignal }): Promise<never> => new Promise(() => resolve(lock.signal));
        db.withLock(name, hold).catch(reject);
      });
      return {
        operations,
        errors,
        get isLockHeld() {
          return !signal.aborted;
        },
        tick() {},
      };
    }
  }
}
