/** Compares the state of members with the reference history and with each other. */
import { KeyValue } from '@quorate/proto';
import { ProgressState } from '@quorate/raft';
import type { Member } from '@quorate/server';
import type { ReferenceHistory } from './reference-history.ts';
import { bucketParts, differingParts, indexParts, memoryParts, type StateParts } from './state-parts.ts';

/** Maximum number of past revisions that are read from a member. */
const samplesMax = 6;

/** Checks the current keys, their leases, and a sample of the history that is not compacted. */
export function checkKeys(name: string, { state }: Member, truth: ReferenceHistory): string[] {
  const { store, leases } = state;
  const { currentRevision, compactRevision } = store;
  if (currentRevision > truth.lastRevision)
    return [`${name} is at revision ${currentRevision}, which was never written`];
  if (currentRevision < truth.firstRevision) return [];
  const oldest = Math.max(compactRevision, truth.firstRevision);
  const step = Math.ceil((currentRevision - oldest + 1) / samplesMax);
  const revisions = [currentRevision];
  for (let revision = oldest; revision < currentRevision; revision += step) revisions.push(revision);
  for (const revision of revisions) {
    const { rows } = store.read().range('\0', '\0', { revision });
    const expected = truth.recordsAt(revision).map((record) => KeyValue.encode(record));
    if (rows.length === expected.length && rows.every((row, i) => row.equals(expected[i]!))) continue;
    const list = (all: readonly Buffer[]): string =>
      all.map((row) => `${KeyValue.decode(row).key}@${KeyValue.decode(row).modRevision}`).join(' ');
    return [`${name} has the wrong keys at revision ${revision}: ${list(rows)}, expected ${list(expected)}`];
  }
  // A long entry changes attachments before its revision becomes visible.
  if (state.applyLoop.isWithinEntry) return [];
  const records = truth.recordsAt(currentRevision);
  const detached = records.find(({ key, lease }) => leases.leaseOf(key.toString('latin1')) !== lease);
  if (detached !== undefined) return [`on ${name}, ${detached.key} is not attached to lease ${detached.lease}`];
  const attachedCount = leases.list().reduce((sum, id) => sum + leases.keysOf(id).length, 0);
  const expectedCount = records.filter(({ lease }) => lease !== 0n).length;
  return attachedCount === expectedCount
    ? []
    : [`on ${name}, leases have ${attachedCount} keys, expected ${expectedCount}`];
}

/**
 * Checks that two members at the same index have the same state. No compaction may be running, and
 * both must have committed, because the results of write sessions are staged only then.
 */
export function compareReplicas(name: string, member: Member, otherName: string, other: Member): string[] {
  return differingParts(partsOf(member), partsOf(other)).map((part) => `${name} and ${otherName} differ in ${part}`);
}

/** Names the work that a member has left unfinished. An idle cluster must get rid of all of it. */
export function unfinishedWork(member: Member): string | undefined {
  if (member.state.store.isCompacting) return 'a compaction';
  const { progress, lastIndex, committed, leadTransferee, pendingReads, uncommittedBytes } = member.raftStatus;
  if (committed < lastIndex || uncommittedBytes > 0) return 'uncommitted entries';
  if (leadTransferee !== 0n) return 'a leadership transfer';
  if (pendingReads > 0) return 'a read';
  for (const { match, state, inflight, inflightBytes } of progress.values()) {
    if (match < lastIndex || state !== ProgressState.replicate || inflight + inflightBytes > 0) return 'replication';
  }
  return undefined;
}

function partsOf({ state }: Member): StateParts {
  return { ...bucketParts(state), ...memoryParts(state), ...indexParts(state) };
}
