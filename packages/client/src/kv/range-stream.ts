/**
 * Streams a range at one revision, and resumes after the last received key if the stream breaks. A
 * member reports the revision only in the last chunk, so a small read determines it beforehand.
 */
import { kvService, type RangeRequest, RangeRequestSortTarget, type RangeResponse } from '@quorate/proto';
import type { CallOptions } from '../calls/call-options.ts';
import { isUnavailable } from '../calls/call-retry.ts';
import type { Caller } from '../calls/caller.ts';
import { zeroKey } from '../common/bytes.ts';
import { isRejection } from '../common/error-kinds.ts';

const { range, rangeStream } = kvService.methods;

/** Yields the chunks of a range. Every resumption follows a chunk with keys, which bounds them. */
export async function* streamRange(
  caller: Caller,
  request: RangeRequest,
  options: CallOptions,
): AsyncGenerator<RangeResponse, void, undefined> {
  const { key, rangeEnd, limit, serializable, sortTarget } = request;
  const startedMs = caller.clock.nowMs();
  const call = (): CallOptions => {
    const { timeoutMs } = options;
    if (typeof timeoutMs !== 'number') return options;
    return { ...options, timeoutMs: Math.max(startedMs + timeoutMs - caller.clock.nowMs(), 0) };
  };
  const hasKeysInOrder = rangeEnd.length > 0 && !request.countOnly && sortTarget === RangeRequestSortTarget.KEY;
  const mayResume = hasKeysInOrder && options.retry !== 'never';
  let pinned = 0;
  if (mayResume && request.revision <= 0) {
    try {
      pinned = (await caller.unary(range, { key, serializable, countOnly: true }, options)).header!.revision;
    } catch (error) {
      // The stream reports the error if it concerns the range too.
      if (!isRejection(error)) throw error;
    }
  }
  let rest: RangeRequest = { ...request, revision: pinned || request.revision };
  for (let received = 0; ; ) {
    const skipped = received;
    const isAtLimit = limit > 0 && skipped >= limit;
    try {
      const next = { ...rest, countOnly: rest.countOnly || isAtLimit, limit: Math.max(limit - skipped, 0) };
      for await (const { rangeResponse: chunk } of caller.serverStream(rangeStream, next, call())) {
        if (chunk === undefined) continue;
        const { header, kvs, count, more } = chunk;
        received += kvs.length;
        if (kvs.length > 0) rest = { ...rest, key: Buffer.concat([kvs.at(-1)!.key, zeroKey]) };
        if (header !== undefined) {
          // The last chunk describes the whole read.
          header.revision = pinned || header.revision;
          chunk.count = skipped + count;
          chunk.more = isAtLimit ? count > 0 : more;
        }
        yield chunk;
      }
      return;
    } catch (error) {
      if (pinned !== 0 && received === 0 && isRejection(error)) {
        // The revision was compacted in between, or this member does not have it yet.
        pinned = 0;
        rest = request;
      } else if (!(mayResume && rest.revision > 0 && received > skipped && isUnavailable(error))) throw error;
    }
  }
}
