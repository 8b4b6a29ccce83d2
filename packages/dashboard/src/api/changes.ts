/**
 * Reads the changes in a key range through a watch that closes as soon as it has caught up. An open
 * watch would occupy one of the six connections that a browser shares among all tabs of a member.
 */
import { cancellationError, stream } from './gateway.ts';
import { numberOf, type WatchEvent, type WatchResponse } from './messages.ts';
import { session } from './session.ts';

/** Identifies the store that has responded. A restore changes the cluster ID, but a wipe may change only the incarnation. */
export interface Source {
  readonly clusterId: string;
  readonly memberId: string;
  /** Identifies the member's data directory. Undefined if the member does not report it. */
  readonly incarnation: string | undefined;
}

export interface Batch {
  readonly source: Source;
  readonly events: readonly WatchEvent[];
  /** All changes up to this revision have been delivered. A member that lags can report less than was asked for. */
  readonly revision: number;
  /** True if the changes up to `revision` have been compacted instead. No further batch follows. */
  readonly isCompacted: boolean;
}

/** A member sends nothing while it scans revisions that have no events in the range. */
const silenceSeconds = 60;

/**
 * Yields the changes after revision `after`, oldest first, up to at least the member's revision at
 * the time of the call. Without `after`, it yields only that revision.
 */
export async function* changesAfter(
  range: { readonly key: string; readonly range_end?: string },
  after: number | undefined,
  signal?: AbortSignal,
): AsyncGenerator<Batch> {
  const { token } = session();
  const create = { ...range, start_revision: after === undefined ? 0 : after + 1 };
  const requests = [{ create_request: create }, { progress_request: {} }];
  let target = 0;
  let incarnation: string | undefined;
  const onHeaders = (headers: Headers): void => {
    incarnation = headers.get('Quorate-Incarnation') ?? undefined;
  };
  let source: Source | undefined;
  for await (const response of stream<WatchResponse>('watch', requests, { signal, silenceSeconds, onHeaders })) {
    const { header, created, canceled, cancel_reason, compact_revision, events = [] } = response;
    source ??= { clusterId: header.cluster_id ?? '0', memberId: header.member_id ?? '0', incarnation };
    if (compact_revision !== undefined) {
      yield { source, events: [], revision: numberOf(compact_revision) - 1, isCompacted: true };
      return;
    }
    if (canceled) throw cancellationError(cancel_reason ?? 'the member canceled the watch', token);
    // The progress response, which has no events, arrives after all past events.
    const revision = numberOf(events.at(-1)?.kv.mod_revision ?? header.revision);
    if (created) target = revision;
    if (created && after !== undefined && after < target) continue;
    yield { source, events, revision, isCompacted: false };
    if (revision >= target) return;
  }
  throw new Error('the member closed the connection');
}
