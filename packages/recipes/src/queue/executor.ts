/** Runs the handler for claimed jobs, limits concurrency, and records each outcome. */
import { Deferred } from '@quorate/base';
import { ClosedError } from '@quorate/client';
import { callListener, errorText, isNoSpace, isTooLarge, randomFraction, trace, warn } from '@quorate/client/internal';
import { storedError } from '../shared/stored-error.ts';
import { backoffMsOf } from './backoff.ts';
import type { Job, JobHandler, WorkOptions } from './job.ts';
import type { Claim, ClaimResult } from './job-store.ts';
import { checkDuration } from './options.ts';
import { invalidRecordMessage } from './stored-job.ts';
import { type AttemptTraceEvent, attemptChannel, copyTraceContext } from './tracing.ts';
import { Wakeup } from './wakeup.ts';
import type { WorkerContext, WorkerSession } from './worker-session.ts';

type Outcome =
  | { readonly kind: 'completed'; readonly value: unknown }
  | { readonly kind: 'failed'; readonly error: unknown }
  /** Requeues the job without using up an attempt. */
  | { readonly kind: 'released'; readonly delayMs?: number };

/** One call of the handler. */
interface Attempt<Data> {
  readonly session: WorkerSession<Data>;
  readonly controller: AbortController;
  readonly outcome: Deferred<Outcome>;
}

/** A worker stops claiming jobs while this many outcomes are waiting to be recorded. */
const unrecordedMax = 1_000;

export class Executor<Data> {
  /** Notified when `freeSlots` may have increased. */
  readonly wakeup: Wakeup;
  readonly #context: WorkerContext<Data>;
  readonly #handler: JobHandler<Data>;
  readonly #options: WorkOptions<Data>;
  readonly #concurrency: number;
  readonly #closing: AbortSignal;
  readonly #attempts = new Set<Attempt<Data>>();
  /** One task per job, from its claim until its outcome is recorded. */
  readonly #tasks = new Set<Promise<void>>();
  /** Slots used by claims in flight and running handlers. */
  #usedSlots = 0;
  /** Local retries that are waiting for a slot. They take precedence over new claims. */
  #waitingRetries = 0;
  #isInterrupted = false;

  constructor(
    context: WorkerContext<Data>,
    handler: JobHandler<Data>,
    options: WorkOptions<Data>,
    closing: AbortSignal,
  ) {
    this.wakeup = new Wakeup(context.db.clock);
    this.#context = context;
    this.#handler = handler;
    this.#options = options;
    this.#concurrency = Math.floor(options.concurrency ?? 1);
    this.#closing = closing;
  }

  get freeSlots(): number {
    if (this.#tasks.size - this.#usedSlots >= unrecordedMax) return 0;
    return this.#concurrency - this.#usedSlots - this.#waitingRetries;
  }

  /** Reserves a slot, and runs the job if the claim succeeds. The caller handles a rejection. */
  start(session: WorkerSession<Data>, claiming: Promise<ClaimResult<Data>>): void {
    this.#usedSlots++;
    const task = this.#process(session, claiming).finally(() => {
      this.#tasks.delete(task);
      this.wakeup.notify();
    });
    this.#tasks.add(task);
  }

  /** Resolves when the jobs started so far have finished. */
  async idle(): Promise<void> {
    await Promise.all(this.#tasks);
  }

  /** Aborts the signals of a session's attempts. Handlers keep their slots until they return. */
  abortAttempts(session: WorkerSession<Data>): void {
    for (const attempt of this.#attempts)
      if (attempt.session === session) attempt.controller.abort(session.done.reason);
  }

  /** Stops waiting for handlers, aborts their signals, and requeues their jobs. */
  interrupt(reason: unknown): void {
    this.#isInterrupted = true;
    for (const { outcome, controller } of this.#attempts) {
      outcome.resolve({ kind: 'released' });
      controller.abort(reason);
    }
  }

  /** Reports a failed attempt that this worker recorded without running the handler. */
  reportRecovered(claim: Claim<Data>, error: Error, isDead: boolean): void {
    const job = this.#toJob(claim, AbortSignal.abort(error), () => undefined);
    this.#report(job, error, isDead);
  }

  async #process(session: WorkerSession<Data>, claiming: Promise<ClaimResult<Data>>): Promise<void> {
    const claim = await claiming.catch(() => undefined);
    if (typeof claim !== 'object') {
      this.#usedSlots--;
      return;
    }
    try {
      for (let next: Claim<Data> | undefined = claim; next !== undefined; ) next = await this.#runOnce(session, next);
    } catch (error) {
      // The outcome cannot be recorded. Giving up the lease lets another worker recover the job.
      if (!(error instanceof ClosedError || session.done.aborted)) this.#context.problems.report(error);
      session.abort(error);
    } finally {
      session.forget(claim);
    }
  }

  /** Runs one attempt in a reserved slot. Returns a claim, with a new slot, to run it again. */
  async #runOnce(session: WorkerSession<Data>, claim: Claim<Data>): Promise<Claim<Data> | undefined> {
    const { job, outcome } = await this.#attempt(session, claim);
    this.#usedSlots--;
    this.wakeup.notify();
    if (outcome.kind === 'completed') {
      await this.#complete(claim, outcome.value);
      return undefined;
    }
    const endedMs = this.#context.db.clock.wallMs();
    for (let current = outcome; ; ) {
      try {
        if (current.kind === 'released') await this.#context.store.release(claim, current.delayMs);
        else await this.#fail(claim, job, current.error, endedMs);
        return undefined;
      } catch (error) {
        if (!isNoSpace(error)) throw error;
        session.markFull(error);
      }
      // A handler that only failed because the store is full keeps its attempts.
      if (current.kind === 'failed' && isNoSpace(current.error)) {
        this.#report(job, current.error, false);
        current = { kind: 'released' };
      }
      // The outcome needs space. Retrying the job here, when it is due, may free that space.
      const stored = current.kind === 'failed' ? { ...claim.stored, failed: claim.stored.failed + 1 } : claim.stored;
      const delayMs = current.kind === 'failed' ? backoffMsOf(stored, randomFraction()) : current.delayMs;
      if (await session.waitForSpace(this.#closing, delayMs)) continue;
      if (current.kind === 'failed') this.#report(job, current.error, false);
      if (await this.#acquireSlot(session)) return { ...claim, stored };
      await this.#context.store.abandon(claim);
      return undefined;
    }
  }

  async #attempt(session: WorkerSession<Data>, claim: Claim<Data>): Promise<{ job: Job<Data>; outcome: Outcome }> {
    const attempt = { session, controller: new AbortController(), outcome: new Deferred<Outcome>() };
    const { controller, outcome } = attempt;
    let snoozeMs: number | undefined;
    const job = this.#toJob(claim, controller.signal, (delayMs) => {
      snoozeMs = delayMs;
    });
    if (!claim.isValid) return { job, outcome: { kind: 'failed', error: new Error(invalidRecordMessage) } };
    if (this.#isInterrupted || session.done.aborted) return { job, outcome: { kind: 'released' } };

    const timeoutMs = claim.stored.attemptTimeoutMs ?? this.#options.attemptTimeoutMs ?? Number.POSITIVE_INFINITY;
    const timeOut = (): void => {
      const error = new DOMException(`the attempt timed out after ${timeoutMs} ms`, 'TimeoutError');
      outcome.resolve({ kind: 'failed', error });
      controller.abort(error);
    };
    const timer = timeoutMs < Number.MAX_SAFE_INTEGER ? this.#context.db.clock.after(timeoutMs, timeOut) : undefined;
    this.#attempts.add(attempt);
    const run = (): Promise<Outcome> => {
      new Promise((resolve) => resolve(this.#handler(job))).then(
        (value) =>
          outcome.resolve(
            snoozeMs === undefined ? { kind: 'completed', value } : { kind: 'released', delayMs: snoozeMs },
          ),
        (error: unknown) => outcome.resolve({ kind: 'failed', error }),
      );
      return outcome.promise;
    };
    try {
      return { job, outcome: await (attemptChannel.hasSubscribers ? this.#traced(claim, job, run) : run()) };
    } finally {
      timer?.cancel();
      this.#attempts.delete(attempt);
    }
  }

  #traced({ stored }: Claim<Data>, { id, attempt }: Job<Data>, run: () => Promise<Outcome>): Promise<Outcome> {
    const traceContext = copyTraceContext(stored.traceContext) ?? {};
    const event: AttemptTraceEvent = { queue: this.#context.keys.name, id, attempt, traceContext };
    return trace(attemptChannel, event, run, (outcome) => {
      event.outcome = outcome.kind;
      if (outcome.kind === 'failed') event.error = outcome.error;
    });
  }

  #toJob(claim: Claim<Data>, signal: AbortSignal, onSnooze: (delayMs: number) => void): Job<Data> {
    const { id, stored, token, guard } = claim;
    return {
      id,
      data: stored.data,
      attempt: stored.failed + 1,
      token,
      signal,
      isOwner: () => guard,
      finishOps: (value) => this.#context.store.finishOps(claim, { value }),
      snooze: (delayMs) => {
        checkDuration('delayMs', delayMs);
        onSnooze(delayMs);
      },
    };
  }

  /** A job whose result cannot be stored still completes, because its effects have happened. */
  async #complete(claim: Claim<Data>, value: unknown): Promise<void> {
    const { keys, store } = this.#context;
    let isSerializable = false;
    try {
      const ops = store.finishOps(claim, { value });
      isSerializable = true;
      await store.finish(claim, ops);
    } catch (error) {
      if (isSerializable && !isNoSpace(error) && !isTooLarge(error)) throw error;
      warn(`the result of job ${claim.id} in queue ${keys.name} was not stored: ${errorText(error)}`);
      await store.finish(claim, store.finishOps(claim, undefined));
    }
  }

  async #fail(claim: Claim<Data>, job: Job<Data>, error: unknown, atMs: number): Promise<void> {
    const result = await this.#context.store.fail(claim, { ...storedError(error), atMs });
    this.#report(job, error, result === 'dead');
  }

  /** Resolves with false if the worker is closing or the session is over. */
  async #acquireSlot(session: WorkerSession<Data>): Promise<boolean> {
    const isOver = (): boolean => this.#closing.aborted || session.done.aborted;
    this.#waitingRetries++;
    while (this.#usedSlots >= this.#concurrency && !isOver()) await this.wakeup.wait(this.#closing);
    this.#waitingRetries--;
    if (isOver()) return false;
    this.#usedSlots++;
    this.wakeup.notify();
    return true;
  }

  #report(job: Job<Data>, error: unknown, isDead: boolean): void {
    const { onFailed } = this.#options;
    if (onFailed) callListener(onFailed, { job, error, isDead });
    else if (isDead)
      warn(`job ${job.id} in queue ${this.#context.keys.name} failed its last attempt: ${storedError(error).message}`);
  }
}
