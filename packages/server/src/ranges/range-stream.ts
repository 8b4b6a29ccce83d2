/** Serves RangeStream, which sends each slice of a range as a message, paced by the client. */
import type { Clock, Timer } from '@quorate/base';
import type { PinnedRead } from '@quorate/mvcc';
import {
  encodeRangeStreamResponse,
  type RangeRequest,
  RangeRequestSortOrder,
  RangeRequestSortTarget,
  type RangeStreamResponse,
  Status,
} from '@quorate/proto';
import { type ServerStream, StatusError } from '@quorate/rpc';
import type { HeaderSource } from '../consensus/response-header.ts';
import { RangeReader, sliceLimits } from './range-reader.ts';
import type { ReadSteps, SlicedRead, Wait } from './sliced-read.ts';

/** Maximum keys in the first message, as in etcd, so that the first results arrive quickly. */
const firstRowsMax = 10;
/** Total time that a stream may wait for its client before it stops delaying compaction. */
const pinWaitMs = 10_000;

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

/** Sends a range in messages of bounded size. The last one carries the header, `more` and `count`. */
export function* streamRange(
  { view, call }: SlicedRead,
  request: RangeRequest,
  stream: ServerStream<RangeStreamResponse>,
  { clock, headers }: { readonly clock: Clock; readonly headers: HeaderSource },
): ReadSteps<void> {
  const memory = call?.memory;
  const reader = new RangeReader(view, request, memory?.account.budget.sizes.responseBytes);
  const pin = new StreamPin(view, clock);
  // A wait for memory or for the client does not resume after a cancellation.
  call?.onCancel?.(() => {
    pin.release();
    memory?.release();
  });
  const drained = drainOf(stream);
  yield* reader.count();
  for (let rowsMax = firstRowsMax; ; yield) {
    if (memory?.tryReserve(sliceLimits.sizeBytesMax) === false) {
      yield pin.during((resume) => memory.reserve(sliceLimits.sizeBytesMax, resume));
    }
    const slice = reader.select(rowsMax);
    if (reader.isDone) {
      stream.sendEncoded(encodeRangeStreamResponse(reader.encode(slice, reader.head(headers.prefix()), reader.tail())));
      stream.end();
      return;
    }
    if (slice.sizeBytes === 0) continue;
    rowsMax = sliceLimits.keysMax;
    if (!stream.sendEncoded(encodeRangeStreamResponse(reader.encode(slice)))) yield pin.during(drained);
  }
}

/** Returns a wait for the next time that the stream accepts messages again. */
function drainOf(stream: ServerStream<RangeStreamResponse>): Wait {
  const waiting: (() => void)[] = [];
  stream.onDrain(() => waiting.pop()?.());
  return (resume) => waiting.push(resume);
}

/** Releases the pin of a stream whose client is too slow, which could otherwise fill the quota. */
class StreamPin {
  readonly #view: PinnedRead;
  readonly #clock: Clock;
  #remainingMs = pinWaitMs;
  #timer: Timer | undefined;

  constructor(view: PinnedRead, clock: Clock) {
    this.#view = view;
    this.#clock = clock;
  }

  /** Counts the duration of `wait` against the stream's allowance. */
  during(wait: Wait): Wait {
    if (this.#remainingMs <= 0) return wait;
    return (resume) => {
      const sinceMs = this.#clock.nowMs();
      this.#timer = this.#clock.after(this.#remainingMs, () => this.release());
      wait(() => {
        this.#timer?.cancel();
        this.#remainingMs -= this.#clock.nowMs() - sinceMs;
        if (this.#remainingMs <= 0) this.release();
        resume();
      });
    };
  }

  release(): void {
    this.#timer?.cancel();
    this.#remainingMs = 0;
    this.#view.release();
  }
}
