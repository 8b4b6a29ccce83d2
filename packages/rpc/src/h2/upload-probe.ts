/**
 * Keeps the requests of a connection from waiting for its own uploads forever. HTTP/2 lets a peer
 * stop sending an admitted request until one that waits for memory may continue, and a proxy with
 * head-of-line blocking does so. PING round trips tell such a peer from one that is slow or paused.
 */
import type { Timer } from '@quorate/base';
import { KvError } from '@quorate/proto';
import { stallCheckMs } from '../budget/pool.ts';
import type { CallGroup } from '../calls/call-group.ts';
import type { ServeOptions } from '../server-options.ts';

/** The connection interface that the probe uses. */
export interface ProbeHost {
  readonly options: Pick<ServeOptions, 'clock' | 'logger'>;
  readonly peer: string;
  /** Sends a PING, and passes its acknowledgment to {@link UploadProbe.acknowledged}. */
  pingUploader(): void;
}

/** The pause between an acknowledgment and the next PING. */
export const probeIntervalMs = 10;
/** A peer may acknowledge a PING before it uses a window that it received with it, so one proves nothing. */
const pingsBeforeParking = 2;
const pingsBeforeRejecting = stallCheckMs / probeIntervalMs;

export class UploadProbe {
  readonly #host: ProbeHost;
  readonly #calls: CallGroup & { readonly uploadedBytes: number };
  #state: { name: 'idle' } | { name: 'sleeping'; timer: Timer } | { name: 'pinging' } = { name: 'idle' };
  #checkedBytes = -1;
  /** The PINGs that the peer has acknowledged since it last continued an upload. */
  #idlePings = 0;

  constructor(host: ProbeHost, calls: CallGroup & { readonly uploadedBytes: number }) {
    this.#host = host;
    this.#calls = calls;
  }

  /** Probes the peer for as long as requests of its connection wait for memory. */
  start(): void {
    if (this.#state.name === 'idle') this.#sleep();
  }

  stop(): void {
    if (this.#state.name === 'sleeping') this.#state.timer.cancel();
    this.#state = { name: 'idle' };
    this.#idlePings = 0;
  }

  acknowledged(): void {
    if (this.#state.name !== 'pinging') return;
    if (this.#isStalled() && ++this.#idlePings >= pingsBeforeParking) this.#unblock();
    this.#sleep();
  }

  #sleep(): void {
    this.#state = { name: 'sleeping', timer: this.#host.options.clock.after(probeIntervalMs, () => this.#wake()) };
  }

  #wake(): void {
    if (!this.#calls.account!.requests.hasWaiters) {
      this.stop();
    } else if (this.#isStalled()) {
      this.#state = { name: 'pinging' };
      this.#host.pingUploader();
    } else {
      this.#sleep();
    }
  }

  /** Returns whether requests wait for uploads that have made no progress since the previous check. */
  #isStalled(): boolean {
    const calls = this.#calls;
    const isStalled =
      calls.uploadedBytes === this.#checkedBytes &&
      calls.account!.requests.hasWaiters &&
      calls.all().some((call) => call.requestState === 'uploading');
    this.#checkedBytes = calls.uploadedBytes;
    if (!isStalled) this.#idlePings = 0;
    return isStalled;
  }

  /** Parks the uploads, so that the next requests are admitted. If none fits, it eventually rejects them all. */
  #unblock(): void {
    const calls = this.#calls.all();
    const parked = calls.filter((call) => call.requestState === 'uploading' && call.tryPark());
    if (parked.length > 0 || this.#idlePings < pingsBeforeRejecting) return;
    // The peer may need any of them to continue, so rejecting only some could take many rounds.
    const blocked = calls.filter(({ requestState }) => requestState === 'waiting' || requestState === 'uploading');
    const { options, peer } = this.#host;
    options.logger.warn(
      'rejected large requests that a client or proxy sends concurrently and that exceed the memory',
      {
        peer,
        requests: blocked.length,
      },
    );
    const error = new KvError('tooManyRequests');
    for (const call of blocked) call.abort(error);
    this.#idlePings = 0;
  }
}
