/** Describes a member's replicated state as named parts, which can be compared as text. */
import { allBuckets, buckets } from '@quorate/backend';
import { LeaseRecord, RequestId, SessionRecord } from '@quorate/proto';
import type { StateMachine } from '@quorate/server';

export type StateParts = Readonly<Record<string, string>>;

/** Length of the key of a session. The keys of its slots are longer. */
const sessionKeyLength = 14;

/** Returns the names of the parts that both have, but with different content. */
export function differingParts(one: StateParts, other: StateParts): string[] {
  return Object.keys(one).filter((part) => part in other && one[part] !== other[part]);
}

/** Returns the sizes and revisions, which are cheap enough to compare at every log entry. */
export function summaryParts({ store, leases, sessions, auth, members }: StateMachine): StateParts {
  return {
    'the revisions': `${store.currentRevision} ${store.compactRevision}`,
    'the number of keys': `${store.keyCount}`,
    'the number of leases': `${leases.size}`,
    'the size of the write sessions': `${sessions.count} ${sessions.sizeBytes}`,
    'the auth revision': `${auth.enabled} ${auth.revision}`,
    'the number of members': `${members.count}`,
  };
}

/** Returns everything that is in memory, except the key index. It has no effect on the member. */
export function memoryParts(state: StateMachine): StateParts {
  const { applyLoop, auth, members, alarms } = state;
  return {
    ...summaryParts(state),
    'the applied index': text([applyLoop.appliedIndex, applyLoop.appliedTerm, applyLoop.confState]),
    'the leases': text(leasesOf(state)),
    ...sessionParts(state),
    'the users and roles': text([
      auth.userNames.map((name) => auth.users.get(name)),
      auth.roleNames.map((name) => auth.roles.get(name)),
    ]),
    'the members': text([members.records(), members.removedIds().sort()]),
    'the cluster version': text([members.clusterVersion, members.neededVersion, members.downgrade]),
    'the alarms': text(alarms.list()),
  };
}

/** Returns the key index, or nothing while a compaction is removing versions from it. */
export function indexParts({ store }: StateMachine): StateParts {
  if (store.isCompacting) return {};
  return {
    'the key index': [...store.dumpIndex()].join(),
    'the size of the history': `${store.versionCount} ${store.historyCount} ${store.historyBytes}`,
  };
}

/** Returns the rows of all buckets that are the same on every member. {@link sessionParts} has the sessions' values. */
export function bucketParts({ backend }: StateMachine): StateParts {
  const replicated = allBuckets.filter((bucket) => bucket !== buckets.meta);
  return Object.fromEntries(
    replicated.map((bucket) => [
      `the bucket ${bucket.name}`,
      backend
        .range(bucket, { from: '' })
        .map(({ key, value }) => (bucket === buckets.sessions ? key : `${key}=${value.toString('latin1')}`))
        .join(),
    ]),
  );
}

/** Takes the IDs from the store, because listing the leases would reschedule them. */
function leasesOf({ backend, leases }: StateMachine): unknown[] {
  return backend.range(buckets.lease, { from: '' }).map(({ value }) => {
    const { id } = LeaseRecord.decode(value);
    return leases.has(id) ? [id, leases.ttlOf(id), leases.checkpointOf(id), leases.keysOf(id)] : id;
  });
}

/** Each result is a part of its own, which a member lacks once it has erased it: members do that at different indexes. */
function sessionParts({ backend, sessions }: StateMachine): StateParts {
  const results: Record<string, string> = {};
  const rows = backend.range(buckets.sessions, { from: '' }).filter(({ key }) => key.length === sessionKeyLength);
  const described = rows.map(({ key, value }) => {
    const { secret, username } = SessionRecord.decode(value);
    const session = sessions.find(RequestId.create({ session: Number.parseInt(key, 16), secret }), username);
    if (session === undefined) return key;
    const slots = [...session.slots].sort(([a], [b]) => a - b);
    return [
      { ...session, slots: undefined },
      slots.map(([, slot]) => {
        const isErased = slot.isDropped && slot.resultBytes > 0;
        if (!isErased) results[`the result in slot ${slot.key}`] = sessions.resultOf(slot).toString('latin1');
        const isDropped = slot.isDropped && !isErased;
        return { ...slot, isDropped, result: undefined, outcome: undefined, isDirty: undefined };
      }),
    ];
  });
  return { 'the write sessions': text(described), ...results };
}

function text(value: unknown): string {
  return JSON.stringify(value, (_, part) => (typeof part === 'bigint' ? `${part}` : part));
}
