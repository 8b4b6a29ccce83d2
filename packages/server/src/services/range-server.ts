/**
 * Answers ranges of keys; sorting and filters: `apply/src/range.ts`. A range that fits into a slice
 * is answered on the spot; a longer one is read, sorted and encoded slice by slice, with other work
 * in between, at the revision it began with. The same slices are the messages of a RangeStream,
 * which takes the next one when the client has taken the last.
 */
import { RangeScan, rangeResponse, readonlyTxnResponse, type ScanStep } from '@quorate/apply';
import type { Clock } from '@quorate/base';
import {
  encodeRangeHead,
  encodeRangePiece,
  encodeRangeResponse,
  encodeRangeStreamResponse,
  encodeRangeTail,
  KvError,
  type RangeRequest,
  RangeRequestSortOrder,
  RangeRequestSortTarget,
  type RangeResponse,
  type RangeStreamResponse,
  Status,
  type TxnRequest,
  type TxnResponse,
} from '@quorate/proto';
import { type Reply, type ServerCall, type ServerStream, StatusError } from '@quorate/rpc';
import type { HeaderSource } from '../response-header.ts';
import type { ListThreads } from '../runtime.ts';
import { SliceQueue } from '../slice-queue.ts';
import type { StateMachine } from '../state/state-machine.ts';
import type { ExpensiveReads } from './expensive-reads.ts';
import { readLongList } from './long-list.ts';

export interface RangeServerOptions {
  readonly clock: Clock;
  readonly headers: HeaderSource;
  readonly state: () => StateMachine;
  /** Told of answers that took more than a slice. */
  readonly expensive: Pick<ExpensiveReads, 'answered'>;
  /** Read what is long. Default: this thread does. */
  readonly listThreads?: ListThreads | undefined;
}

/**
 * Limits for reading or sorting in one turn: a millisecond, for which each step of a put may wait.
 */
const slice = { sizeBytesMax: 256 * 1024, keysMax: 250 } as const;
/** What is read here before other threads read the rest, of a list that turns out to be long. */
const firstSlice = { sizeBytesMax: 32 * 1024, keysMax: slice.keysMax } as const;
/** Milliseconds of a turn that a transaction may read for. */
const txnSliceMs = 4;
/** Most keys in the first message of a stream, as in etcd: a short answer arrives soon. */
const firstStreamedMax = 10;
/** A range at the current revision that a compaction overtakes is repeated, at most so often. */
const attemptsMax = 3;

export class RangeServer {
  readonly #options: RangeServerOptions;
  readonly #slices: SliceQueue;

  constructor(options: RangeServerOptions) {
    this.#options = options;
    this.#slices = new SliceQueue(options.clock);
  }

  /**
   * Reads now: for a linearizable answer the caller has confirmed the read index before. `client`:
   * its address, for the log.
   */
  range(request: RangeRequest, reply: Reply<RangeResponse>, client?: string): void {
    try {
      const { headers, state } = this.#options;
      if (request.rangeEnd.length === 0 || (request.countOnly && request.revision <= 0)) {
        reply.encoded(rangeResponse(state().store.read(), request, headers.prefix()));
      } else {
        this.#scan(request, reply, client, 1);
      }
    } catch (error) {
      reply.fail(error);
    }
  }

  /** Answers a transaction that only reads. */
  txn(request: TxnRequest, reply: Reply<TxnResponse>): void {
    this.#txn(request, reply, 1);
  }

  #txn(request: TxnRequest, reply: Reply<TxnResponse>, attempt: number): void {
    const { clock, headers, state } = this.#options;
    const { store } = state();
    const steps = readonlyTxnResponse(store.read(), request, headers.prefix(), slice.keysMax);
    let slices = 0;
    const step = (): void => {
      const startedMs = clock.nowMs();
      try {
        this.#mustBeLive(store);
        do {
          const { done, value } = steps.next();
          if (done === true) {
            reply.encoded(value);
            return;
          }
        } while (clock.nowMs() - startedMs < txnSliceMs);
        slices++;
        this.#slices.add(step);
      } catch (error) {
        const overtaken = error instanceof KvError && error.code === 'compacted' && slices > 0;
        if (overtaken && attempt < attemptsMax) this.#retry(reply, () => this.#txn(request, reply, attempt + 1));
        else reply.fail(error);
      }
    };
    step();
  }

  /**
   * The same range in messages of bounded size. The last one has the header, `more` and `count`.
   * The request passed {@link mustBeStreamable}.
   */
  stream(request: RangeRequest, call: ServerCall, stream: ServerStream<RangeStreamResponse>): void {
    try {
      this.#stream(request, call, stream);
    } catch (error) {
      stream.fail(error);
    }
  }

  #scan(request: RangeRequest, reply: Reply<RangeResponse>, client: string | undefined, attempt: number): void {
    const { store } = this.#options.state();
    const scan = new RangeScan(store.read(), request);
    const pieces: Buffer[] = [];
    const { clock, expensive, listThreads } = this.#options;
    let limits: ScanStep = listThreads === undefined ? slice : firstSlice;
    /** Since when it goes on beyond its first slice. */
    let sinceMs: number | undefined;
    const fail = (error: unknown): void => {
      const overtaken = error instanceof KvError && error.code === 'compacted' && request.revision <= 0;
      if (overtaken && attempt < attemptsMax) this.#retry(reply, () => this.#scan(request, reply, client, attempt + 1));
      else reply.fail(error);
    };
    const finish = (): void => {
      reply.pieces([this.#head(scan), ...pieces, encodeRangeTail(scan.summary)]);
      const bytes = pieces.reduce((sum, piece) => sum + piece.length, 0);
      const tookMs = clock.nowMs() - (sinceMs ?? clock.nowMs());
      expensive.answered({ request, client, keys: scan.summary.count, bytes, tookMs });
    };
    const step = (): void => {
      try {
        this.#mustBeLive(store);
        const isRead = scan.step(limits);
        limits = slice;
        if (isRead && pieces.length === 0 && scan.readyCount <= slice.keysMax) {
          const headerPrefix = this.#options.headers.prefix();
          reply.encoded(encodeRangeResponse({ headerPrefix, ...scan.parts() }));
          return;
        }
        if (scan.readyCount > 0) pieces.push(encodeRangePiece(scan.take(slice.keysMax)));
        if (isRead && scan.readyCount === 0) {
          finish();
          return;
        }
        sinceMs ??= clock.nowMs();
        const rest = listThreads === undefined ? undefined : scan.rest;
        const isGiven =
          rest !== undefined &&
          readLongList(rest, {
            threads: listThreads!,
            store,
            keysOnly: request.keysOnly,
            soon: (next) => this.#slices.add(next),
            mustBeLive: () => this.#mustBeLive(store),
            onPiece: (piece) => pieces.push(piece),
            onEnd: finish,
            onError: fail,
          });
        if (!isGiven) this.#slices.add(step);
      } catch (error) {
        fail(error);
      }
    };
    step();
  }

  #retry(reply: Reply<unknown>, read: () => void): void {
    try {
      read();
    } catch (error) {
      reply.fail(error);
    }
  }

  #stream(request: RangeRequest, call: ServerCall, stream: ServerStream<RangeStreamResponse>): void {
    const { store } = this.#options.state();
    const scan = new RangeScan(store.read(), request);
    let isFirst = true;
    const step = (): void => {
      if (call.cancelled) return;
      try {
        this.#mustBeLive(store);
        const isRead = scan.step(slice);
        const most = isFirst ? firstStreamedMax : slice.keysMax;
        if (isRead && scan.readyCount <= most) {
          const last = Buffer.concat([this.#head(scan), encodeRangePiece(scan.take()), encodeRangeTail(scan.summary)]);
          stream.sendEncoded(encodeRangeStreamResponse(last));
          stream.end();
          return;
        }
        isFirst &&= scan.readyCount === 0;
        const piece = scan.readyCount === 0 ? undefined : encodeRangePiece(scan.take(most));
        if (piece === undefined || stream.sendEncoded(encodeRangeStreamResponse(piece))) this.#slices.add(step);
      } catch (error) {
        stream.fail(error);
      }
    };
    stream.onDrain(() => this.#slices.add(step));
    step();
  }

  /** Throws KvError when the member stopped between two slices, or took over another state. */
  #mustBeLive(store: StateMachine['store']): void {
    if (this.#options.state().store !== store) throw new KvError('leaderChanged');
  }

  #head(scan: RangeScan): Buffer {
    return encodeRangeHead({ headerPrefix: this.#options.headers.prefix(), revision: scan.revision });
  }
}

/**
 * Accepts the orders that etcd equates with that of its index; another target without an order
 * means ascending, as in a range. Throws StatusError.
 */
export function mustBeStreamable(request: RangeRequest): void {
  const { sortOrder, sortTarget, minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  const isByKey = sortOrder === RangeRequestSortOrder.ASCEND && sortTarget === RangeRequestSortTarget.KEY;
  if (sortOrder !== RangeRequestSortOrder.NONE && !isByKey) {
    throw new StatusError(Status.UNIMPLEMENTED, 'RangeStream does not support custom sort orders');
  }
  if (minModRevision !== 0 || maxModRevision !== 0 || minCreateRevision !== 0 || maxCreateRevision !== 0) {
    throw new StatusError(Status.UNIMPLEMENTED, 'RangeStream does not support revision filters');
  }
}
