/** Follows which workers of a queue are alive, and ranks those that accept jobs. */
import type { LiveMap } from '@quorate/client';
import type { Registration, WorkerContext, WorkerSession } from './worker-session.ts';

/** A worker that accepts offers. */
export interface RankedWorker extends Omit<Registration, 'lease'> {
  readonly name: string;
  readonly lease: bigint;
}

export class WorkerRegistry<Data> {
  readonly #context: WorkerContext<Data>;
  readonly #session: WorkerSession<Data>;
  /**
   * Null stands for a value that is no registration, such as the empty one in data of 0.11.0 and earlier.
   * Its key must still be followed, because only its expiry triggers the recovery of that worker's jobs.
   */
  #workers: LiveMap<Registration | null> | undefined;
  /** Derived on demand, once per change. */
  #view: { ranking: RankedWorker[]; rank: number | undefined; own: Registration | undefined } | undefined;

  constructor(context: WorkerContext<Data>, session: WorkerSession<Data>) {
    this.#context = context;
    this.#session = session;
  }

  /** The coordinator, then the standby, then the others. The array is replaced when it changes. */
  get ranking(): readonly RankedWorker[] {
    return this.#currentView().ranking;
  }

  /** This worker's position in the ranking, if it has one. */
  get rank(): number | undefined {
    return this.#currentView().rank;
  }

  /** This worker's registration as the others see it. */
  get own(): Registration | undefined {
    return this.#currentView().own;
  }

  get highestTerm(): number {
    return this.ranking[0]?.term ?? 0;
  }

  /** This worker's position among all live workers, by name. */
  get index(): number {
    const ownKey = this.#ownKey;
    return [...(this.#workers?.keys() ?? [])].filter((key) => key < ownKey).length;
  }

  /** Resolves after the initial read, and follows changes until the signal is aborted. */
  async follow(signal: AbortSignal, onChange: () => void, onDeparture: () => void): Promise<void> {
    const { db, keys } = this.#context;
    this.#workers = await db.text.follow(keys.list('worker'), {
      signal,
      parse: decodeRegistration,
      onChange: ({ key, value }) => {
        this.#view = undefined;
        onChange();
        if (value !== undefined) return;
        if (key === this.#ownKey) this.#session.abort(new Error('the registration of the worker expired'));
        onDeparture();
      },
    });
    // A worker may have started and died during the changes that were missed.
    this.#workers.onReload(onDeparture);
    this.#view = undefined;
  }

  has(worker: string): boolean {
    return this.#workers?.has(this.#context.keys.worker(worker)) === true;
  }

  get #ownKey(): string {
    return this.#context.keys.worker(this.#session.name ?? '');
  }

  #currentView(): { ranking: RankedWorker[]; rank: number | undefined; own: Registration | undefined } {
    if (this.#view !== undefined) return this.#view;
    const { length } = this.#context.keys.list('worker');
    const ranking: RankedWorker[] = [];
    for (const [key, one] of this.#workers ?? [])
      if (one !== null && one.slots > 0) ranking.push({ ...one, name: key.slice(length), lease: BigInt(one.lease) });
    ranking.sort((a, b) => b.term - a.term || a.sinceMs - b.sinceMs || (a.name < b.name ? -1 : 1));
    const rank = ranking.findIndex(({ name }) => name === this.#session.name);
    this.#view = { ranking, rank: rank < 0 ? undefined : rank, own: this.#workers?.get(this.#ownKey) ?? undefined };
    return this.#view;
  }
}

function decodeRegistration(text: unknown): Registration | null {
  try {
    const { slots, term, sinceMs, lease }: Registration = JSON.parse(text as string);
    const isValid = [slots, term, sinceMs].every(Number.isFinite) && /^-?\d+$/.test(lease);
    return isValid ? { slots, term, sinceMs, lease } : null;
  } catch {
    return null;
  }
}
