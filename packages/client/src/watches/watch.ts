/** The public types of watches, and the create request built from their options. */
import { type ResponseHeader, WatchCreateRequest, WatchCreateRequestFilterType } from '@quorate/proto';
import type { WatchEvent } from '../calls/api.ts';
import { type Bytes, copyBytes } from '../common/bytes.ts';
import { type OptionTable, parseOptions } from '../common/check-options.ts';
import type { AsyncReader } from '../common/mailbox.ts';
import { type KeyRange, keyRange, rangeNames } from '../kv/ranges.ts';

/** The range and options of a watch. */
export interface WatchOptions extends KeyRange {
  /**
   * The first revision to deliver. Default: 0, the revision after that of {@link Watcher.created}.
   */
  readonly startRevision?: number;
  /** Includes the previous key-value pair in each event. */
  readonly prevKv?: boolean;
  /** Filters out put events. `noDelete` does the same for deletes. */
  readonly noPut?: boolean;
  readonly noDelete?: boolean;
  /**
   * Requests periodic progress updates while there are no events (kvd
   * --watch-progress-notify-interval).
   */
  readonly progressNotify?: boolean;
  /** Delivers a `created` update when the watch is accepted. */
  readonly createdNotify?: boolean;
  /**
   * Fails the watch with `noLeader` if every endpoint has no leader or is unreachable. Default:
   * false; the watch then waits for a leader. In both cases, it moves to a member that has one.
   */
  readonly requireLeader?: boolean;
  /**
   * Asks members to split large responses, which the client reassembles. By default this happens
   * only where a response could exceed the client's limit: with a lower `responseBytesMax` or a
   * custom `transport`. etcd takes minutes to split a revision with tens of thousands of events.
   */
  readonly fragment?: boolean;
  /**
   * Called as soon as the stream of an accepted watch breaks. If it returns false, the watch ends
   * after the updates already received, instead of resuming on a new stream. For readers that must
   * validate the cluster after every reconnect.
   */
  readonly shouldResume?: () => boolean;
  /**
   * Approximate limit on the bytes buffered for a slow reader. Further events stay on the members
   * until it catches up. Default: 8 MiB.
   */
  readonly bufferBytesMax?: number;
  /** Ends the watch immediately when aborted. The reader gets the signal's reason. */
  readonly signal?: AbortSignal;
}

/** An update from a watch. The revision in its `header` is at least that of its events. */
export type WatchUpdate =
  /**
   * A member accepted the watch. Delivered once, and only with {@link WatchOptions.createdNotify}.
   */
  | { readonly kind: 'created'; readonly header: ResponseHeader }
  /** Events in revision order. The events of one revision are never split across updates. */
  | { readonly kind: 'events'; readonly header: ResponseHeader; readonly events: readonly WatchEvent[] }
  /** All events up to `header.revision` have been delivered. */
  | { readonly kind: 'progress'; readonly header: ResponseHeader };

/**
 * A running watch. Read it with one `for await` loop; leaving the loop cancels it. If its
 * connection breaks, it resumes on another endpoint without losing, duplicating or reordering
 * events, or splitting a revision. It throws CompactedError if its next revision was compacted, and
 * KvError or WatchCanceledError if a member rejects it. It ends normally when the client is closed.
 *
 * A slow reader uses bounded memory: beyond {@link WatchOptions.bufferBytesMax} plus one response,
 * events stay on the members and are requested again when the reader catches up.
 */
export interface Watcher extends AsyncReader<WatchUpdate> {
  /**
   * Resolves with the response header when a member first accepts the watch. Rejects if the watch
   * ends before that, with ClosedError if the client was closed.
   */
  readonly created: Promise<ResponseHeader>;
  /**
   * Requests a progress update. Members ignore the request unless all watches on the stream are
   * caught up, so an update is not guaranteed. On an old etcd, such as 3.4.23, whose responses can
   * overtake events, the update reports only the revision that the watch is known to have reached.
   */
  requestProgress(): void;
  /** Cancels the watch and discards its buffered updates. */
  cancel(): void;
  /** Cancels the watch at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** Parses the options of a watch. Throws TypeError for an invalid one. */
export function parseWatchOptions(given: WatchOptions): WatchOptions {
  return parseOptions('watch', given, watchNames);
}

/** Builds the create request from parsed options, without its start revision. */
export function watchRequest(key: Bytes, options: WatchOptions, fragmentByDefault = true): WatchCreateRequest {
  const { prefix, fromKey, end } = options;
  const range = keyRange(copyBytes(key), { prefix, fromKey, end: end && copyBytes(end) });
  const filters: number[] = [];
  if (options.noPut === true) filters.push(WatchCreateRequestFilterType.NOPUT);
  if (options.noDelete === true) filters.push(WatchCreateRequestFilterType.NODELETE);
  return WatchCreateRequest.create({
    ...range,
    filters,
    prevKv: options.prevKv === true,
    progressNotify: options.progressNotify === true,
    fragment: (options.fragment ?? fragmentByDefault) !== false,
    wantsIdentity: true,
  });
}

const watchNames: OptionTable<WatchOptions> = {
  ...rangeNames,
  startRevision: 'number',
  prevKv: 'flag',
  noPut: 'flag',
  noDelete: 'flag',
  progressNotify: 'flag',
  createdNotify: 'flag',
  requireLeader: 'flag',
  fragment: 'flag',
  shouldResume: 'callback',
  bufferBytesMax: 'number',
  signal: 'signal',
};
