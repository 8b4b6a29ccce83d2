/**
 * The options and updates of watches; `watch-streams.ts` sends them, `watch-state.ts` lets one go
 * on after a broken stream.
 */
import { type ResponseHeader, WatchCreateRequest, WatchCreateRequestFilterType } from '@quorate/proto';
import type { WatchEvent } from './api.ts';
import { type Bytes, toBuffer } from './bytes.ts';
import { checkNames, type OptionTable } from './check-options.ts';
import type { AsyncReader } from './mailbox.ts';
import { type KeyRange, operationNames, rangeNames, rangeRequest } from './ranges.ts';

/** Keys to watch, and options of the watch. */
export interface WatchOptions extends KeyRange {
  /**
   * The first revision to deliver; 0 (the default) means from now on: from the revision of
   * {@link Watcher.created} plus one.
   */
  readonly startRevision?: number;
  /** Give with each event what was there before. */
  readonly prevKv?: boolean;
  /** Leave out puts, or deletes. */
  readonly noPut?: boolean;
  readonly noDelete?: boolean;
  /**
   * Ask for a progress update now and then (kvd --watch-progress-notify-interval) while nothing
   * happens.
   */
  readonly progressNotify?: boolean;
  /** Begin with an update that says that the watch was accepted. */
  readonly createdNotify?: boolean;
  /**
   * A member that sees no leader is left for another one; when all endpoints in turn see none or
   * cannot be reached, the watch ends with noLeader. Default false: a watch stays with its member
   * and is silent meanwhile, as etcd's is.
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
   * About how many bytes may wait for the reader before events are left with the members; default 8
   * MiB.
   */
  readonly bufferBytesMax?: number;
  /** Aborting ends the watch at once: the reader gets the signal's reason. */
  readonly signal?: AbortSignal;
}

/** An update of a watch. `header` is the member's: its revision is at least that of the events. */
export type WatchUpdate =
  /**
   * The watch is known to a member; only with {@link WatchOptions.createdNotify}, and only once.
   */
  | { readonly kind: 'created'; readonly header: ResponseHeader }
  /** Events in order of revisions; those of one revision are never spread over two updates. */
  | { readonly kind: 'events'; readonly header: ResponseHeader; readonly events: readonly WatchEvent[] }
  /** Everything up to `header.revision` was given. */
  | { readonly kind: 'progress'; readonly header: ResponseHeader };

/**
 * A running watch. Read it with one `for await`; leaving the loop cancels it. It outlives members:
 * after a break it goes on at the next revision on another endpoint, with nothing missing, doubled,
 * out of order or split. It ends with CompactedError when what comes next was compacted away, with
 * KvError or WatchCanceledError when a member refuses it, and without an error when the client is
 * closed.
 *
 * A reader that is slow costs bounded memory: beyond {@link WatchOptions.bufferBytesMax} (and one
 * response) the events stay with the members and are asked for again when the reader has caught up.
 */
export interface Watcher extends AsyncReader<WatchUpdate> {
  /**
   * Resolves when a member first accepted the watch, with its header; rejects when that never
   * happens, with ClosedError after a close.
   */
  readonly created: Promise<ResponseHeader>;
  /**
   * Asks for a progress update. Members answer only when all watches of a stream are up to date and
   * forget the question otherwise, so there may be none.
   */
  requestProgress(): void;
  /** Ends the watch: the reader gets nothing more, not even what waits for it. */
  cancel(): void;
}

/** Builds the create request, without its start revision. */
export function watchRequest(key: Bytes, options: WatchOptions, fragmentByDefault = true): WatchCreateRequest {
  checkNames('watch', options, watchNames, operationNames);
  if (typeof (options.shouldResume ?? Boolean) !== 'function') throw new TypeError('shouldResume must be a function');
  const { prefix = false, fromKey = false, end } = options;
  const range = rangeRequest(key, { prefix, fromKey, ...(end === undefined ? {} : { end: toBuffer(end) }) });
  const filters: number[] = [];
  if (options.noPut === true) filters.push(WatchCreateRequestFilterType.NOPUT);
  if (options.noDelete === true) filters.push(WatchCreateRequestFilterType.NODELETE);
  return WatchCreateRequest.create({
    key: range.key,
    rangeEnd: range.rangeEnd,
    filters,
    prevKv: options.prevKv === true,
    progressNotify: options.progressNotify === true,
    fragment: (options.fragment ?? fragmentByDefault) !== false,
  });
}

const watchNames: OptionTable<WatchOptions> = {
  ...rangeNames,
  startRevision: 'number',
  prevKv: true,
  noPut: true,
  noDelete: true,
  progressNotify: true,
  createdNotify: true,
  requireLeader: true,
  fragment: true,
  shouldResume: true,
  bufferBytesMax: 'number',
  signal: 'signal',
};
