/**
 * Feeds violations to the checks that only a recipe itself can violate. Each test makes the recipe
 * misbehave at its interface, and requires the listed checks to report it.
 */
import * as backup from '@quorate/backup';
import { type HeldLock, Kv, Lease, Mutex, RpcError, Session, StatusCode, ValueSpace } from '@quorate/client';
import { services } from '@quorate/proto';
import { Cache } from '@quorate/recipes/cache';
import {
  type ActiveJob,
  DuplicateJobError,
  JobFailedError,
  NoResultError,
  Queue,
  UnrecoverableError,
  type WorkOptions,
} from '@quorate/recipes/queue';
import { RateLimiter } from '@quorate/recipes/rate-limiter';
import * as scheduler from '@quorate/recipes/scheduler';
import { afterEach, expect, test, vi } from 'vitest';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { breakWatches, often, type Saboteur, unreported } from '../testing/sabotage.ts';
import { PrivateCluster } from './private-cluster.ts';

type Handler<Argument> = (argument: Argument) => Promise<unknown>;
type Wrap<Argument> = (handler: Handler<Argument>, argument: Argument, cluster: SimCluster) => unknown;

const ignore = (): void => {};
const never = (): Promise<never> => new Promise(ignore);

/** Returns a view of `original` in which some members are replaced. */
function forged<T extends object>(original: T, changes: Partial<T>): T {
  const get = (_: T, name: string | symbol): unknown => {
    const value: unknown = Reflect.get(name in changes ? changes : original, name);
    return typeof value === 'function' ? value.bind(original) : value;
  };
  return new Proxy(original, { get });
}

function breakHandlers(wrap: Wrap<ActiveJob<unknown>>): Saboteur {
  return (cluster) => {
    const { work } = Queue.prototype;
    vi.spyOn(Queue.prototype, 'work').mockImplementation(function (this: Queue<unknown>, handler, options) {
      return work.call(this, (job) => wrap(async (given) => handler(given), job, cluster), options);
    });
  };
}

function breakWorkOptions(change: (options: WorkOptions<unknown>) => WorkOptions<unknown>): Saboteur {
  return () => {
    const { work } = Queue.prototype;
    vi.spyOn(Queue.prototype, 'work').mockImplementation(function (this: Queue<unknown>, handler, options = {}) {
      return work.call(this, handler, { ...options, ...change(options) });
    });
  };
}

function breakAdds(broken: (add: (id?: string) => Promise<string>, cluster: SimCluster) => Promise<string>): Saboteur {
  return (cluster) => {
    const { add } = Queue.prototype;
    vi.spyOn(Queue.prototype, 'add').mockImplementation(function (this: Queue<unknown>, data, options) {
      const send = (id = String(data)): Promise<string> => add.call(this, data, { ...options, id });
      const isReused = options?.id !== undefined && options.id !== data;
      // Only a call that reuses an ID expects this rejection.
      return broken(send, cluster).catch((error: unknown) => {
        if (isReused || !(error instanceof DuplicateJobError)) throw error;
        return '';
      });
    });
  };
}

function breakRuns(wrap: (db: ValueSpace, ...args: Parameters<Wrap<scheduler.ActiveRun>>) => unknown): Saboteur {
  return (cluster) => {
    const { schedule } = scheduler;
    vi.spyOn(scheduler, 'schedule').mockImplementation((db, name, options, handler) =>
      schedule(db, name, options, (run) => wrap(db, async (given) => handler(given), run, cluster)),
    );
  };
}

function breakLocks(wrap: Wrap<HeldLock>): Saboteur {
  return (cluster) => {
    const { withLock } = ValueSpace.prototype;
    vi.spyOn(ValueSpace.prototype, 'withLock').mockImplementation(function (this: ValueSpace, name, body, options) {
      return withLock.call(this, name, (lock) => wrap(async (given) => body(given as never), lock, cluster), options);
    });
  };
}

const saboteurs = {
  'dropped jobs': breakAdds(() => Promise.resolve('')),
  'jobs that are added twice': breakAdds(async (add) => add(`${await add()}-copy`)),
  'jobs that are added before their rejection': breakAdds(async (add) => {
    throw new DuplicateJobError('q', await add());
  }),
  'jobs that are added after their rejection': breakAdds((add) => {
    add().catch(ignore);
    return Promise.reject(new DuplicateJobError('q', ''));
  }),
  'wrong results': () => void vi.spyOn(Queue.prototype, 'result').mockResolvedValue('wrong'),
  'false failures': () =>
    void vi.spyOn(Queue.prototype, 'result').mockRejectedValue(new JobFailedError('q', '', undefined)),
  'lost results': () => void vi.spyOn(Queue.prototype, 'result').mockRejectedValue(new NoResultError('q', '', '')),
  'wrong admin responses': (cluster) => {
    breakHandlers(never)(cluster);
    vi.spyOn(Queue.prototype, 'remove').mockResolvedValue(true);
    vi.spyOn(Queue.prototype, 'counts').mockResolvedValue({ ready: 99, delayed: 0, active: 0, dead: 0 });
    vi.spyOn(Queue.prototype, 'dead').mockImplementation(function (this: Queue<unknown>) {
      return this.list('active') as never;
    });
  },
  'concurrent handlers': breakHandlers((handle, job) => Promise.all([1, 2, 3, 4].map(() => handle(forged(job, {}))))),
  'wrong attempts': breakHandlers(async (handle, job) => {
    await handle(forged(job, { attempt: 9 })).catch(ignore);
    await handle(forged(job, { token: job.token + 1 }));
  }),
  'immediate retries': breakHandlers((handle, job) =>
    handle(job).catch(() => handle(forged(job, { token: job.token + 1, attempt: job.attempt + 1 }))),
  ),
  'unguarded effects': breakHandlers(async (handle, job) => {
    const unfinished = forged(job, { finishOps: () => [], snooze: ignore });
    for (let i = 0; i < 3; i++) await handle(unfinished).catch(ignore);
  }),
  'skipped handlers': breakHandlers(ignore),
  'stuck handlers': breakHandlers(never),
  'unfinished jobs': breakHandlers((handle, job) => handle(job).then(() => job.snooze(60_000))),
  'early dead letters': breakHandlers(() => Promise.reject(new UnrecoverableError())),
  'workers that outlive close': (cluster) => {
    const { work } = Queue.prototype;
    vi.spyOn(Queue.prototype, 'work').mockImplementation(function (this: Queue<unknown>, handler, options) {
      let runAgain = ignore;
      const remember = (job: ActiveJob<unknown>): unknown => {
        runAgain = () => void (handler(job) as Promise<unknown>).catch(ignore);
        return handler(job);
      };
      const close = (): Promise<void> => {
        runAgain();
        cluster.scheduler.after(1, runAgain);
        return Promise.resolve();
      };
      return forged(work.call(this, remember, options), { close });
    });
  },
  'ignored timeouts': breakHandlers((handle, job) => handle(forged(job, { signal: new AbortController().signal }))),
  'false dead letters': breakWorkOptions(({ onFailed }) => ({
    onFailed: (failure) => onFailed?.({ ...failure, isDead: true }),
  })),
  'repeated reports': breakWorkOptions(({ onCompleted }) => ({
    onCompleted: ({ job, result }) => {
      for (const token of [job.token, 0]) onCompleted?.({ job: { ...job, token }, result });
    },
  })),
  'lost slots': breakWorkOptions(() => ({ concurrency: 1 })),
  'unnoticed crashes': breakWatches((response, cluster) => {
    const events = response.events.filter(({ kv }) => !String(kv?.key).includes('/worker/'));
    return cluster.scheduler.nowMs < 3_000 ? response : { ...response, events };
  }),

  'concurrent runs at wrong times': breakRuns((_, handle, run) =>
    Promise.all([run, forged(run, { dueAt: new Date(run.dueAt.getTime() + 1) })].map(handle)),
  ),
  'early runs': breakRuns((_, handle, run) => handle(forged(run, { dueAt: new Date(run.dueAt.getTime() + 2_000) }))),
  'false outcomes': breakRuns(async (db, handle, run) => {
    const outcome = { status: 'completed', dueMs: run.dueAt.getTime(), token: 1e9 - run.token };
    await db.json.put('queue/schedule:tick/last-outcome', outcome);
    await handle(run);
  }),
  'wrong records': breakRuns(async (db, handle, run) => {
    const key = 'queue/schedule:tick/last-run';
    await db.json.put(key, { ...(await db.json.get<object>(key)), dueMs: 0, job: 'other' });
    await handle(run);
  }),
  'extra runs': breakRuns((db) => new Queue(db, 'schedule:tick').add({ dueMs: 0 }, { delayMs: 60_000 })),
  'stuck runs': breakRuns((db, handle, run) => (db.clock.nowMs() < 3_000 ? handle(run) : never())),

  'decreasing tokens': breakLocks((body, lock) => body(forged(lock, { token: 1e9 - lock.token }))),
  'tokens without a key': breakLocks((body, lock) => body(forged(lock, { token: 0 }))),
  'two holders': breakLocks((body, lock) => Promise.all([lock, lock].map(body))),
  'skipped functions': breakLocks(ignore),
  'late releases': breakLocks((body, lock, cluster) =>
    body(lock).then(() => cluster.scheduler.nowMs > 1_500 && never()),
  ),
  'ignored losses': breakLocks((body, lock) => body(forged(lock, { signal: AbortSignal.abort() }))),
  'unnoticed losses': breakLocks(async (body, lock, cluster) => {
    // Few calls of the function delete the key.
    while (cluster.scheduler.nowMs < 4_000) await body(forged(lock, { signal: new AbortController().signal }));
  }),
  'early timeouts': () => {
    const timeout = new RpcError({ status: StatusCode.DEADLINE_EXCEEDED, details: '', endpoint: '', sent: true });
    vi.spyOn(ValueSpace.prototype, 'withLock').mockRejectedValue(timeout);
  },
  'sessions that never close': () => void vi.spyOn(Session.prototype, 'close').mockResolvedValue(),
  'mutexes that are never released': () => {
    vi.spyOn(Mutex.prototype, 'unlock').mockResolvedValue();
    vi.spyOn(Session.prototype, 'close').mockResolvedValue();
  },
  'a stray key': often(({ members, requests }) =>
    requests.send(members[0]!, services.kv.methods.put, { key: Buffer.from('app/client-locks/queue/z/1') }),
  ),
  'late lease deadlines': () => {
    const { keepAlive } = Lease.prototype;
    vi.spyOn(Lease.prototype, 'keepAlive').mockImplementation(function (this: Lease, id, options) {
      const validUntilMs = options?.validUntilMs;
      return keepAlive.call(this, id, { ...options, ...(validUntilMs && { validUntilMs: validUntilMs + 500 }) });
    });
  },

  'values that are kept forever': () => {
    const { get } = Cache.prototype;
    let first: unknown;
    vi.spyOn(Cache.prototype, 'get').mockImplementation(async function (this: Cache<unknown>, ...args) {
      first ??= await get.apply(this, args);
      return first;
    });
  },
  'stuck loaders': () => {
    const { get } = Cache.prototype;
    vi.spyOn(Cache.prototype, 'get').mockImplementation(function (this: Cache<unknown>, key) {
      void Reflect.apply(get, this, [key, never]).catch(ignore);
      return Promise.resolve({ id: '' });
    });
  },
  'false limits': () =>
    void vi.spyOn(RateLimiter.prototype, 'consume').mockResolvedValue({ isAllowed: false } as never),

  'a recorder that stops early': () => {
    const { record } = backup;
    vi.spyOn(backup, 'record').mockImplementation(async (options) => {
      options.onEvent?.({ kind: 'broken', reason: 'replaced' } as never);
      await record(options);
      return 0;
    });
  },
  'a stuck recorder': () => void vi.spyOn(backup, 'record').mockImplementation(never),
  'corrupt files': () =>
    void vi
      .spyOn(backup, 'verifyBackup')
      .mockResolvedValue({ problems: [{ file: 'a', reason: 'is corrupt' }] } as never),
  'empty restores': () => {
    const { openState } = backup;
    vi.spyOn(backup, 'openState').mockImplementation(async (...args) => {
      const opened = await openState(...args);
      return { ...opened, state: forged(opened.state, { versions: async function* () {} }) };
    });
  },
  'no events': breakWatches((response) => (response.events.length === 0 ? response : { ...response, watchId: 999n })),
  'wrong events': breakWatches((response) => {
    for (const { kv } of response.events) Object.assign(kv!, { value: Buffer.from('wrong') });
    return response;
  }),
  'an ignored quota': () => void vi.spyOn(PrivateCluster.prototype, 'setFull').mockResolvedValue(),
  'late puts': () => {
    const { put } = Kv.prototype;
    vi.spyOn(Kv.prototype, 'put').mockImplementation(async function (this: Kv, ...args) {
      await this.get(args[0]);
      return put.apply(this, args);
    });
  },
} satisfies Record<string, Saboteur>;

afterEach(() => vi.restoreAllMocks());

// biome-ignore format: one case per line
const cases: [workload: string, saboteur: keyof typeof saboteurs, ...violations: string[]][] = [
  ['client-queue', 'dropped jobs', 'acknowledged, but not stored'],
  ['client-queue', 'jobs that are added twice', 'was added twice'],
  ['client-queue', 'jobs that are added before their rejection', 'rejected as a duplicate'],
  ['client-queue', 'jobs that are added after their rejection', 'rejected as a duplicate'],
  ['client-queue', 'wrong results', 'has the result wrong'],
  ['client-queue', 'false failures', 'has a wrong result'],
  ['client-queue', 'lost results', 'has a wrong result'],
  ['client-queue', 'wrong admin responses', 'is listed as dead', 'was reported as removed', 'the queue never had'],
  ['client-queue', 'concurrent handlers', 'with a concurrency of', 'runs twice with token'],
  ['client-queue', 'wrong attempts', 'attempts, but runs attempt 9', 'after attempt 9', 'runs attempt 9 after 0 failures'],
  ['client-queue', 'immediate retries', 'before its backoff had passed'],
  ['client-queue', 'unguarded effects', 'was committed twice'],
  ['client-queue', 'skipped handlers', 'did not complete it', 'completed with undefined'],
  ['client-queue', 'early dead letters', 'is dead after 1 of'],
  ['client-queue', 'workers that outlive close', 'after its worker was closed', 'closed while job'],
  ['client-queue', 'stuck handlers', 'waiting for the worker of'],
  ['client-queue', 'ignored timeouts', 'has outlasted its timeout'],
  ['client-queue', 'false dead letters', 'is reported as dead'],
  ['client-queue', 'repeated reports', 'is reported twice', 'after losing its claim'],
  ['client-queue', 'lost slots', 'to use all of its'],
  ['client-scheduler', 'wrong records', 'the schedule went back', 'precedes its expression', 'is not the time to run next'],
  ['client-scheduler', 'extra runs', 'before the previous one had finished'],
  ['client-scheduler', 'concurrent runs at wrong times', 'which is not due', 'overlap'],
  ['client-scheduler', 'early runs', 'which is not due'],
  ['client-scheduler', 'false outcomes', 'is recorded as completed', 'replaced a later one'],
  ['client-scheduler', 'stuck runs', 'the schedule of'],
  ['client-locks', 'decreasing tokens', 'follows token', 'was written with token'],
  ['client-locks', 'tokens without a key', 'without a key'],
  ['client-locks', 'two holders', 'holds it', 'ran its function again'],
  ['client-locks', 'skipped functions', 'got a wrong result'],
  ['client-locks', 'late releases', 'handing over'],
  ['client-locks', 'ignored losses', 'resolved although'],
  ['client-locks', 'unnoticed losses', 'noticing a deleted key'],
  ['client-locks', 'early timeouts', 'has no limit, but stopped waiting'],
  ['client-locks', 'mutexes that are never released', 'outlived its closed session'],
  ['client-locks', 'a stray key', 'to be deleted'],
  ['client-sessions', 'sessions that never close', 'the session of'],
  ['client-sessions', 'late lease deadlines', 'beyond its TTL'],
  ['client-cache', 'values that are kept forever', 'after it had expired', 'to drop an invalidated value'],
  ['client-cache', 'stuck loaders', 'the claim of a loader'],
  ['client-cache', 'false limits', 'although its bucket had refilled'],
  ['client-backup', 'a recorder that stops early', 'a single run stopped at 0', 'with the reason replaced'],
  ['client-backup', 'a stuck recorder', 'the last run of the recorder'],
  ['client-backup', 'corrupt files', 'a is corrupt'],
  ['client-backup', 'empty restores', 'restores a wrong revision'],
  ['client-restores', 'empty restores', 'mixes two histories'],
  ['client-full-store', 'an ignored quota', 'adding a job to a full store returned'],
  ['client-full-store', 'concurrent handlers', 'starts although it is running'],
];

test.for(cases)('%s reports %s', async ([name, saboteur, ...expected]) => {
  expect(await unreported(name, saboteurs[saboteur], expected)).toEqual([]);
});

test.for<(typeof cases)[number]>([
  ['client-queue', 'unnoticed crashes', 'recovering the jobs of'],
  ['client-scheduler', 'stuck runs', 'the next run took more than'],
  ['client-restores', 'a stuck recorder', 'the newest series does not restore'],
  ['client-restores', 'no events', 'a watch to follow the replaced cluster'],
  ['client-restores', 'wrong events', 'a map to have the keys'],
  ['client-full-store', 'late puts', 'a key exists after a put and a later delete'],
  ['client-full-store', 'stuck handlers', 'job 0 to run'],
  ['client-full-store', 'unfinished jobs', 'to be deleted'],
])('%s eventually reports %s', async ([name, saboteur, ...expected]) => {
  expect(await unreported(name, saboteurs[saboteur], expected, { runMs: 40_000 })).toEqual([]);
});

test.for<(typeof cases)[number]>([
  ['client-scheduler', 'stuck runs', 'a scheduled run'],
  ['client-backup', 'a stuck recorder', 'the recorder to catch up'],
  ['client-locks', 'early timeouts', 'to succeed at withLock'],
])('%s requires progress after the faults despite %s', async ([name, saboteur, ...expected]) => {
  expect(await unreported(name, saboteurs[saboteur], expected, { healedMs: 4_000 })).toEqual([]);
});
