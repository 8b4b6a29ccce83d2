/** Cluster maintenance actions: compaction, alarms, defragmentation, snapshots and membership. */

import { call, stream } from '../api/gateway.ts';
import { AlreadyDoneError, beforeAnyChange, errorOfSteps, RejectedError } from '../api/outcome.ts';
import { untilUserLeaves } from '../api/session.ts';
import type { Action } from '../components/action.tsx';
import { Code } from '../components/text.tsx';
import type { MemberStatus } from '../live/members.ts';
import { fromBase64, toArray } from '../text/bytes.ts';
import { count, counted, parseCount, size } from '../text/format.ts';

/** Compacts the history, by default up to `revision`, the current revision. */
export function compaction(revision: number): Action {
  return {
    title: 'Compact history',
    verb: 'Compact',
    isDestructive: true,
    fields: [
      {
        name: 'revision',
        label: 'Up to revision',
        kind: 'number',
        value: String(revision),
        hint: `The current revision is ${count(revision)}. Enter a lower one to keep recent history.`,
      },
    ],
    effect: () => (
      <p>
        This discards the history before that revision on all members, so <i>History</i> and <i>As of</i> no longer show
        it. Current values are not affected. Watches that lag behind that revision are canceled. Save a snapshot first
        if you may need the history.
      </p>
    ),
    command: ({ revision: text = '' }) => `kvctl compaction ${parseCount(text) ?? 'REVISION'} --physical`,
    run: async ({ revision: text = '' }) => {
      const upTo = parseCount(text);
      if (!upTo) throw new RejectedError(`the revision must be a positive whole number, such as ${count(revision)}`);
      await call('kv/compaction', { revision: upTo, physical: true }, { seconds: 600 });
      return `Compacted up to revision ${count(upTo)}.`;
    },
  };
}

export const disarm: Action = {
  title: 'Disarm alarms',
  verb: 'Disarm alarms',
  effect: () => (
    <p>The cluster accepts writes again. NOSPACE is raised again by the next write that exceeds the quota.</p>
  ),
  command: () => 'kvctl alarm disarm',
  run: async () => {
    const { alarms = [] } = await beforeAnyChange(
      call<{ alarms?: readonly { memberID: string; alarm: string }[] }>('maintenance/alarm'),
    );
    if (alarms.length === 0) throw new AlreadyDoneError('no alarm is active');
    for (const [done, alarm] of alarms.entries()) {
      await call('maintenance/alarm', { action: 'DEACTIVATE', ...alarm }).catch((error: unknown) => {
        throw errorOfSteps([error], done === 0 ? undefined : `disarmed ${counted(done, 'alarm')}`);
      });
    }
    return `${counted(alarms.length, 'alarm')} disarmed.`;
  },
};

/** Defragments the member that serves the dashboard, which is called `name`. */
export function defragmentation(name: string): Action {
  return {
    title: `Defragment ${name}`,
    verb: `Defragment ${name}`,
    effect: () => (
      <p>
        This rewrites the database of {name} without its free pages, which returns that space to the file system. It
        needs as much free disk space as the data in use. The member keeps serving clients. It also fills partly empty
        pages, which count against the quota. To defragment the other members too, run{' '}
        <Code text="kvctl defrag --cluster" />.
      </p>
    ),
    command: () => 'kvctl defrag',
    run: async () => {
      await call('maintenance/defragment', {}, { seconds: 3_600 });
      return `Defragmented ${name}.`;
    },
  };
}

interface Snapshot {
  readonly remaining_bytes?: string;
  readonly blob?: string;
}

export const backup: Action = {
  title: 'Save snapshot',
  verb: 'Save snapshot',
  effect: () => (
    <p>
      This downloads a backup of all keys, their history, users and leases. Anyone with the file can read all of that
      data. Use <Code text="kvctl snapshot restore" /> to create a new cluster from it.
    </p>
  ),
  command: () => 'kvctl snapshot save backup.db',
  run: (_values, progress) => beforeAnyChange(downloadSnapshot(progress)),
};

async function downloadSnapshot(progress: (text: string) => void): Promise<string> {
  // The member may have to copy a large database before it sends anything.
  const options = { signal: untilUserLeaves(), silenceSeconds: 3_600 };
  // A member without a quorum would send a stale snapshot, but serves no linearizable read.
  await call('kv/range', { key: 'AA==', count_only: true });
  const pieces: Uint8Array<ArrayBuffer>[] = [];
  let bytes = 0;
  let left: string | undefined;
  for await (const { blob, remaining_bytes } of stream<Snapshot>('maintenance/snapshot', [{}], options)) {
    const piece = toArray(fromBase64(blob));
    pieces.push(piece);
    bytes += piece.length;
    left = remaining_bytes;
    progress(`${size(bytes)} received, ${size(Number(left ?? 0))} remaining`);
  }
  if (bytes === 0 || left !== undefined) throw new Error('the snapshot download was interrupted');
  save(new Blob(pieces), `quorate-${new Date().toISOString().slice(0, 16).replaceAll(':', '')}.db`);
  return `Saved a snapshot of ${size(bytes)}.`;
}

function save(blob: Blob, name: string): void {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(blob);
  link.download = name;
  link.click();
  // The browser starts the download asynchronously.
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

export function transferLeadership(members: readonly MemberStatus[]): Action {
  const others = members.filter(({ role, isConnected }) => role === 'follower' && isConnected);
  return {
    title: 'Transfer leadership',
    verb: 'Transfer leadership',
    fields: [
      {
        name: 'target',
        label: 'New leader',
        choices: others.map(({ name, member }) => ({ value: member.ID, label: name })),
      },
    ],
    effect: () => <p>The transfer takes about a second at most. Writes wait until it completes, and none are lost.</p>,
    command: ({ target }) => `kvctl move-leader ${others.find(({ member }) => member.ID === target)?.id ?? ''}`,
    run: async ({ target }) => {
      await call('maintenance/transfer-leadership', { targetID: target });
      return `${others.find(({ member }) => member.ID === target)?.name} is now the leader.`;
    },
  };
}

export function removeMember({ name, id, member, isOwn, role }: MemberStatus): Action {
  return {
    title: `Remove ${name}`,
    verb: 'Remove',
    isDestructive: true,
    effect: () => (
      <p>
        {name} is permanently removed from the cluster and shuts down.{' '}
        {role === 'leader' && 'It transfers leadership first. '}
        {isOwn && 'This dashboard is served by that member and will stop working. '}
        It can only rejoin as a new member, with a new data directory.
      </p>
    ),
    command: () => `kvctl member remove ${id}`,
    run: async () => {
      await call('cluster/member/remove', { ID: member.ID });
      return `Removed ${name}.`;
    },
  };
}

export function promote({ name, id, member }: MemberStatus): Action {
  return {
    title: `Promote ${name} to a voting member`,
    verb: 'Promote',
    effect: () => <p>The member will count toward quorum. Promotion is rejected until it has caught up.</p>,
    command: () => `kvctl member promote ${id}`,
    run: async () => {
      await call('cluster/member/promote', { ID: member.ID });
      return `${name} is now a voting member.`;
    },
  };
}
