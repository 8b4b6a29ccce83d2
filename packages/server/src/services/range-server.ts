/**
 * Serves range reads. A range that fits in one slice is served immediately. A larger one is read,
 * sorted and encoded in slices, interleaved with other work, from a pinned view that is safe from
 * compaction. A canceled call stops at its next slice. RangeStream sends the same slices as
 * separate messages, paced by the client.
 */
import {
  isPointRead,
  measureRange,
  RangeScan,
  ResponseLimit,
  rangeResponse,
  readonlyTxnResponse,
  type ScanStep,
} from '@quorate/apply';
import { type Clock, finishSteps, type Timer } from '@quorate/base';
import type { PinnedRead, Store } from '@quorate/mvcc';
import {
  encodeRangeHead,
  encodeRangePiece,
  encodeRangeResponse,
  encodeRangeStreamResponse,
  encodeRangeTail,
  KeyValue,
  KvError,
  type RangeRequest,
  RangeRequestSortOrder,
  RangeRequestSortTarget,
  type RangeResponse,
  type RangeStreamResponse,
  ResponseHeader,
  Status,
  type TxnRequest,
  type TxnResponse,
} from '@quorate/proto';
import { type Reply, type ServerCall, type ServerStream, StatusError } from '@quorate/rpc';
import type { MemberMemory } from '../common/member-memory.ts';
import { SliceQueue } from '../common/slice-queue.ts';
import { responseTooLarge } from '../consensus/reply.ts';
import type { HeaderSource } from '../consensus/response-header.ts';
import type { ListThreads } from '../runtime.ts';
import type { StateMachine } from '../state/state-machine.ts';
import type { ExpensiveReads } from './expensive-reads.ts';
import { readLongList } from './long-list.ts';
import { ReservedReply } from './reserved-reply.ts';
import { WholeList } from './whole-list.ts';

export interface RangeServerOptions {
  readonly clock: Clock;
  readonly headers: HeaderSource;
  readonly state: () => StateMachine;
  /** Receives the cost of reads that took more than one slice. */
  readonly expensive: Pick<ExpensiveReads, 'record'>;
  /** Workers that read large ranges. Default: the main thread reads them. */
  readonly listThreads?: ListThreads | undefined;
  /** Undefined without a memory limit. */
  readonly memory?: MemberMemory | undefined;
}

/** The call that a read serves. Reads from within the member have neither field. */
export type ReadCall = Partial<Pick<ServerCall, 'cancelled' | 'peer' | 'memory' | 'onCancel'>>;

/**
 * Limits for reading or sorting in one turn. A slice takes about 1 ms, and can delay each step of a
 * concurrent put by that much.
 */
const slice = { sizeBytesMax: 256 * 1024, keysMax: 250 } as const;
/** Limits for the first slice when workers are available to read the rest of a large range. */
const firstSlice = { sizeBytesMax: 32 * 1024, keysMax: slice.keysMax } as const;
/** A worker and the freed memory that malloc retains for it can take 100 MB. */
const listThreadsFreeBytesMin = 400_000_000;
/** Keys whose size is looked up in one turn, which takes about 0.2 ms. */
const measuredKeysMax = 2_000;
/** How often, and how many times, a whole list checks whether garbage has been collected for it. */
const garbageWait = { intervalMs: 100, checksMax: 30 } as const;
/** Time budget per turn for a read-only transaction. */
const txnSliceMs = 4;
/**
 * Maximum keys in a stream's first message, as in etcd, so that the first results arrive quickly.
 */
const firstStreamedMax = 10;
/** Total time that a stream may wait for its client before it stops delaying compaction. */
const streamPinWaitMs = 10_000;

export class RangeServer {
  readonly #options: RangeServerOptions;
  readonly #slices: SliceQueue;

  constructor(options: RangeServerOptions) {
    this.#options = options;
    this.#slices = new SliceQueue(options.clock);
  }

  /** Reads immediately: for a linearizable response, the caller has confirmed the read index. */
  range(request: RangeRequest, reply: Reply<RangeResponse>, call?: ReadCall): void {
    try {
      const { headers, state } = this.#options;
      if (request.rangeEnd.length > 0 && !(request.countOnly && request.revision <= 0)) {
        this.#scan(request, reply, call);
        return;
      }
      const { store } = state();
      // While reads wait for the budget, a value would probably be read only to be discarded.
      if (reply instanceof ReservedReply && reply.memory.isContended) {
        reply.reserve(finishSteps(measureRange(store.read(), request, 1, reply.bytesMax)), 'final');
      }
      if (isPointRead(request)) this.#pointRead(store, request.key, reply);
      else reply.encoded(rangeResponse(store.read(), request, headers.prefix()));
    } catch (error) {
      reply.fail(error);
    }
  }

  /** Serves a read-only transaction. */
  txn(request: TxnRequest, reply: Reply<TxnResponse>, call?: ReadCall): void {
    const { clock, headers, state } = this.#options;
    const { store } = state();
    const view = store.pin();
    const limit =
      reply instanceof ReservedReply
        ? new ResponseLimit(reply.bytesMax + 1, (bytes) => reply.reserve(bytes, 'growing'))
        : undefined;
    const steps = readonlyTxnResponse(view, request, headers.prefix(), slice.keysMax, limit);
    const step = (): void => {
      const startedMs = clock.nowMs();
      try {
        this.#checkActive(store, call);
        do {
          const { done, value } = steps.next();
          if (done === true) {
            view.release();
            if (value === undefined) throw responseTooLarge();
            reply.encoded(value);
            return;
          }
        } while (clock.nowMs() - startedMs < txnSliceMs);
        this.#slices.add(step);
      } catch (error) {
        view.release();
        reply.fail(error);
      }
    };
    step();
  }

  /**
   * Streams a range in messages of bounded size. The last one carries the header, `more` and
   * `count`. The request must have passed {@link assertStreamable}.
   */
  stream(request: RangeRequest, call: ServerCall, stream: ServerStream<RangeStreamResponse>): void {
    try {
      this.#stream(request, call, stream);
    } catch (error) {
      stream.fail(error);
    }
  }

  /** Copies the record once, from the store into the response. */
  #pointRead(store: Store, key: Buffer, reply: Reply<RangeResponse>): void {
    const headerPrefix = this.#options.headers.prefix();
    const revision = store.currentRevision;
    const record = store.borrowRecord(key.toString('latin1'));
    const count = record === undefined ? 0 : 1;
    if (reply.takesMessages === true) {
      const header = ResponseHeader.create(headerPrefix.header);
      header.revision = revision;
      reply.ok({ header, kvs: record === undefined ? [] : [KeyValue.decode(Buffer.from(record))], more: false, count });
    } else {
      const kvs = record === undefined ? [] : [record];
      reply.encoded(encodeRangeResponse({ headerPrefix, revision, kvs, more: false, count }));
    }
  }

  #scan(request: RangeRequest, reply: Reply<RangeResponse>, call: ReadCall | undefined): void {
    const { store } = this.#options.state();
    const reserved = reply instanceof ReservedReply ? reply : undefined;
    reserved?.expectPieces();
    const { view, scan } = pinnedScan(store, request, reserved?.bytesMax);
    const { clock, expensive, memory } = this.#options;
    const isShortOfMemory = memory !== undefined && memory.sizes.freeBytes < listThreadsFreeBytesMin;
    const listThreads = isShortOfMemory ? undefined : this.#options.listThreads;
    // The pieces of an embedded handle's list would have to be joined.
    const isWhole = isShortOfMemory && reserved?.memory.account.isEmbedded === true;
    const measuredBytesMax = Math.max(reserved?.bytesMax ?? 0, isWhole ? memory.idleResponseBytesMax : 0);
    let measuring = reserved && measureRange(view, request, measuredKeysMax, measuredBytesMax);
    /** The size of the rows, if they are to become a {@link WholeList}. */
    let wholeBytes = 0;
    let whole: WholeList | undefined;
    /** How often the list has waited for memory. Undefined unless it has yet to fit. */
    let waits: number | undefined;
    const pieces: Buffer[] = [];
    let bytes = 0;
    const addPiece = (piece: Buffer): void => {
      pieces.push(piece);
      bytes += piece.length;
      reserved?.reserve(bytes + scan.sorterBytes, 'growing');
    };
    let limits: ScanStep = listThreads === undefined ? slice : firstSlice;
    /** When the scan went past its first slice. */
    let sinceMs: number | undefined;
    const fail = (error: unknown): void => {
      view.release();
      reply.fail(error);
    };
    const finish = (response = [this.#head(scan), ...pieces, encodeRangeTail(scan.summary)]): void => {
      view.release();
      reply.pieces(response);
      const tookMs = clock.nowMs() - (sinceMs ?? clock.nowMs());
      expensive.record({ request, client: call?.peer, keys: scan.summary.count, bytes, tookMs });
    };
    const step = (): void => {
      try {
        this.#checkActive(store, call);
        if (whole !== undefined) {
          const response = whole.step();
          if (response === undefined) this.#slices.add(step);
          else finish([response]);
          return;
        }
        const measured = measuring?.next();
        if (measured !== undefined && measured.done !== true) {
          this.#slices.add(step);
          return;
        }
        measuring = undefined;
        if (measured !== undefined && isWhole && measured.value > slice.sizeBytesMax) {
          wholeBytes = measured.value;
          reserved.bytesMax = measuredBytesMax;
          reserved.reserve(wholeBytes, 'final');
          waits = 0;
        } else if (measured !== undefined) reserved!.reserve(measured.value, 'final');
        if (waits !== undefined && !memory!.fitsWholeResponse(wholeBytes)) {
          if (waits++ === garbageWait.checksMax || !memory!.collectFor(wholeBytes)) throw responseTooLarge();
          clock.after(garbageWait.intervalMs, step);
          return;
        }
        waits = undefined;
        const isRead = scan.step(limits);
        limits = slice;
        reserved?.reserve(bytes + scan.sorterBytes, 'growing');
        if (isRead && pieces.length === 0 && scan.readyCount <= slice.keysMax) {
          view.release();
          const headerPrefix = this.#options.headers.prefix();
          reply.encoded(encodeRangeResponse({ headerPrefix, ...scan.parts() }));
          return;
        }
        if (scan.readyCount > 0) addPiece(encodeRangePiece(scan.take(slice.keysMax)));
        if (isRead && scan.readyCount === 0) {
          finish();
          return;
        }
        sinceMs ??= clock.nowMs();
        const { rest } = scan;
        if (rest !== undefined && wholeBytes > 0) {
          const head = Buffer.concat([this.#head(scan), ...pieces]);
          whole = new WholeList(view, head, rest, encodeRangeTail(scan.summary), wholeBytes);
          bytes = wholeBytes;
        }
        const isGiven =
          rest !== undefined &&
          listThreads !== undefined &&
          readLongList(rest, {
            threads: listThreads,
            store,
            view,
            keysOnly: request.keysOnly,
            soon: (next) => this.#slices.add(next),
            checkActive: () => this.#checkActive(store, call),
            onPiece: addPiece,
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

  #stream(request: RangeRequest, call: ServerCall, stream: ServerStream<RangeStreamResponse>): void {
    const { store } = this.#options.state();
    const { memory } = call;
    const { view, scan } = pinnedScan(store, request, memory?.account.budget.sizes.responseBytes);
    const pin = new StreamPin(view, this.#options.clock);
    let isFirst = true;
    const fail = (error: unknown): void => {
      pin.release();
      stream.fail(error);
    };
    const step = (): void => {
      if (memory === undefined || call.cancelled || memory.tryReserve(slice.sizeBytesMax)) {
        read();
        return;
      }
      pin.blocked();
      memory.reserve(slice.sizeBytesMax, () => {
        pin.drained();
        read();
      });
    };
    const read = (): void => {
      try {
        this.#checkActive(store, call);
        const isRead = scan.step(slice);
        const most = isFirst ? firstStreamedMax : slice.keysMax;
        if (isRead && scan.readyCount <= most) {
          pin.release();
          const last = Buffer.concat([this.#head(scan), encodeRangePiece(scan.take()), encodeRangeTail(scan.summary)]);
          stream.sendEncoded(encodeRangeStreamResponse(last));
          stream.end();
          return;
        }
        isFirst &&= scan.readyCount === 0;
        const piece = scan.readyCount === 0 ? undefined : encodeRangePiece(scan.take(most));
        if (piece === undefined || stream.sendEncoded(encodeRangeStreamResponse(piece))) this.#slices.add(step);
        else pin.blocked();
      } catch (error) {
        fail(error);
      }
    };
    call.onCancel(() => {
      pin.release();
      memory?.release();
    });
    stream.onDrain(() => {
      pin.drained();
      this.#slices.add(step);
    });
    step();
  }

  /** Throws KvError if the call was canceled, or the member stopped or installed a snapshot. */
  #checkActive(store: Store, call: ReadCall | undefined): void {
    if (call?.cancelled === true) throw new KvError('requestCanceled');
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
export function assertStreamable(request: RangeRequest): void {
  const { sortOrder, sortTarget, minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  const isByKey = sortOrder === RangeRequestSortOrder.ASCEND && sortTarget === RangeRequestSortTarget.KEY;
  if (sortOrder !== RangeRequestSortOrder.NONE && !isByKey) {
    throw new StatusError(Status.UNIMPLEMENTED, 'RangeStream does not support custom sort orders');
  }
  if (minModRevision !== 0 || maxModRevision !== 0 || minCreateRevision !== 0 || maxCreateRevision !== 0) {
    throw new StatusError(Status.UNIMPLEMENTED, 'RangeStream does not support revision filters');
  }
}

/** Throws KvError for an invalid request, leaving nothing pinned. */
function pinnedScan(
  store: Store,
  request: RangeRequest,
  responseBytesMax?: number,
): { readonly view: PinnedRead; readonly scan: RangeScan } {
  const view = store.pin();
  try {
    return { view, scan: new RangeScan(view, request, responseBytesMax) };
  } catch (error) {
    view.release();
    throw error;
  }
}

/** Releases the pin of a stream whose client is too slow, which could otherwise fill the quota. */
class StreamPin {
  readonly #view: PinnedRead;
  readonly #clock: Clock;
  #remainingMs = streamPinWaitMs;
  #wait: { readonly sinceMs: number; readonly timer: Timer } | undefined;

  constructor(view: PinnedRead, clock: Clock) {
    this.#view = view;
    this.#clock = clock;
  }

  blocked(): void {
    if (this.#remainingMs === 0) return;
    this.#wait = { sinceMs: this.#clock.nowMs(), timer: this.#clock.after(this.#remainingMs, () => this.release()) };
  }

  drained(): void {
    if (this.#wait === undefined) return;
    this.#wait.timer.cancel();
    this.#remainingMs -= this.#clock.nowMs() - this.#wait.sinceMs;
    this.#wait = undefined;
    if (this.#remainingMs <= 0) this.release();
  }

  release(): void {
    this.#wait?.timer.cancel();
    this.#wait = undefined;
    this.#remainingMs = 0;
    this.#view.release();
  }
}
