/** Opens a replica once, unless it is new and its cluster could not do without a voter. */
import { Deferred, type Disk } from '@quorate/base';
import { isNewReplica, unmarkNewReplica } from '@quorate/formation';
import type { PeerSeatResponse } from '@quorate/proto';
import { OpeningGate, type OpeningGateOptions } from './opening-gate.ts';
import { identityIn, type Phase } from './replica-state.ts';

/** A moment at which the replica could serve calls. */
export interface Opportunity {
  readonly disk: Disk;
  readonly phase: Phase;
  readonly clusterId: bigint;
  /** The leader's confirmed response, or `unmanaged` if it does not manage seats. */
  readonly response: PeerSeatResponse | 'unmanaged' | undefined;
}

type Progress =
  | { readonly at: 'waiting' }
  | { readonly at: 'checking'; readonly done: Promise<void> }
  | { readonly at: 'open' };

export class Opening {
  readonly gate: OpeningGate;
  readonly #closed: AbortSignal;
  readonly #opened = new Deferred<void>();
  #progress: Progress = { at: 'waiting' };

  constructor(options: OpeningGateOptions, closed: AbortSignal) {
    this.gate = new OpeningGate(options);
    this.#closed = closed;
  }

  get opened(): Promise<void> {
    return this.#opened.promise;
  }

  get isOpen(): boolean {
    return this.#progress.at === 'open';
  }

  /** Opens the replica if it may. Does nothing while another attempt is in progress. */
  attempt(opportunity: Opportunity): void {
    if (this.#progress.at !== 'waiting' || this.#closed.aborted) return;
    const done = this.#mayOpen(opportunity).then(
      (mayOpen) => {
        this.#progress = { at: mayOpen ? 'open' : 'waiting' };
        if (mayOpen) this.#opened.resolve();
      },
      (error: unknown) => this.fail(error),
    );
    this.#progress = { at: 'checking', done };
  }

  fail(error: unknown): void {
    this.#opened.reject(error);
  }

  /** Resolves when no attempt is in progress. */
  async settled(): Promise<void> {
    if (this.#progress.at === 'checking') await this.#progress.done;
  }

  async #mayOpen({ disk, phase, clusterId, response }: Opportunity): Promise<boolean> {
    if (!(await isNewReplica(disk))) return true;
    if (response === undefined || (phase.at === 'seatless' && !phase.isRecorded)) return false;
    const own = identityIn(phase).replica!;
    const mayOpen = response === 'unmanaged' || (await this.gate.admits({ response, own }, clusterId, this.#closed));
    if (mayOpen && !this.#closed.aborted) await unmarkNewReplica(disk);
    return mayOpen;
  }
}
