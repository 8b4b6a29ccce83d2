/** Follows which workers of a queue are alive. */
import type { LiveMap } from '@quorate/client';
import type { WorkerPosition } from './job-selection.ts';
import type { WorkerContext, WorkerSession } from './worker-session.ts';

export class WorkerRegistry<Data> {
  position: WorkerPosition = { index: 0, count: 1 };
  readonly #context: WorkerContext<Data>;
  readonly #session: WorkerSession<Data>;
  #workers: LiveMap<string> | undefined;

  constructor(context: WorkerContext<Data>, session: WorkerSession<Data>) {
    this.#context = context;
    this.#session = session;
  }

  /** Resolves after the initial read, and follows changes until the signal is aborted. */
  async follow(signal: AbortSignal, onDeparture: () => void): Promise<void> {
    const { db, keys } = this.#context;
    this.#workers = await db.text.follow(keys.list('worker'), {
      signal,
      onChange: ({ key, value }) => {
        this.#updatePosition();
        if (value !== undefined) return;
        if (key === this.#ownKey) this.#session.abort(new Error('the registration of the worker expired'));
        onDeparture();
      },
    });
    // A worker may have started and died during the changes that were missed.
    this.#workers.onReload(onDeparture);
    this.#updatePosition();
  }

  has(worker: string): boolean {
    return this.#workers?.has(this.#context.keys.worker(worker)) === true;
  }

  get #ownKey(): string {
    return this.#context.keys.worker(this.#session.name ?? '');
  }

  #updatePosition(): void {
    const all = [...(this.#workers?.keys() ?? [])].sort();
    this.position = { index: Math.max(0, all.indexOf(this.#ownKey)), count: Math.max(1, all.length) };
  }
}
