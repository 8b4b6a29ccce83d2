/** Cluster maintenance actions: compaction, alarms, defragmentation, snapshots and membership. */
import { call, stream } from '../api/gateway.ts';
import type { Header, Member } from '../api/messages.ts';
import type { Machine } from '../live/machines.ts';
import type { Action } from '../parts/action.tsx';
import { Code } from '../parts/text.tsx';
import { fromBase64, toArray } from '../text/bytes.ts';
import { count, counted, size } from '../text/format.ts';

/** Compacts the history, by default up to `revision`, the current revision. */
export function compaction(revision: number): Action {
  return {
    title: 'Remove old versions',
    verb: 'Remove old versions',
    isHarmful: true,
    fields: [
      {
        name: 'revision',
        label: 'Up to revision',
        kind: 'number',
        value: String(revision),
        hint: `The newest one is ${count(revision)}. A lower one keeps the versions after it.`,
      },
    ],
    effect: () => (
      <p>
        Keys stay as they are now. What they were before that revision is removed on all members: <i>History</i> and{' '}
        <i>As of</i> no longer show it. If somebody may still need it, download a backup first. Watches that are further
        behind end.
      </p>
    ),
    command: ({ revision: upTo }) => `kvctl compaction ${upTo} --physical`,
    run: async ({ revision: upTo }) => {
      await call('kv/compaction', { revision: upTo, physical: true }, { seconds: 600 });
      return `Old versions up to revision ${upTo} were removed.`;
    },
  };
}

export const disarm: Action = {
  title: 'Lift alarms',
  verb: 'Lift alarms',
  effect: () => (
    <p>Writes are accepted again. An alarm for space is raised again by the next write that does not fit.</p>
  ),
  command: () => 'kvctl alarm disarm',
  run: async () => {
    const { alarms = [] } = await call<{ alarms?: readonly { memberID: string; alarm: string }[] }>(
      'maintenance/alarm',
    );
    for (const alarm of alarms) await call('maintenance/alarm', { action: 'DEACTIVATE', ...alarm });
    return `${counted(alarms.length, 'alarm')} lifted.`;
  },
};

/** Defragments the member that serves the dashboard, which is called `name`. */
export function defragmentation(name: string): Action {
  return {
    title: `Defragment ${name}`,
    verb: `Defragment ${name}`,
    effect: () => (
      <p>
        The store of {name} is copied without its free pages, and the space is given back to the disk. That takes as
        much free space on the disk as the store has data. Clients are served meanwhile. The quota does not need this.
      </p>
    ),
    command: () => 'kvctl defrag',
    run: async () => {
      await call('maintenance/defragment', {}, { seconds: 3_600 });
      return `${name} was defragmented.`;
    },
  };
}

interface Snapshot {
  readonly remaining_bytes?: string;
  readonly blob?: string;
}

export const backup: Action = {
  title: 'Download a backup',
  verb: 'Download a backup',
  effect: () => (
    <p>
      All keys with their old versions, users and leases are saved to a file on your machine. Whoever has the file can
      read them all. <Code text="kvctl snapshot restore" /> makes a new cluster of it.
    </p>
  ),
  command: () => 'kvctl snapshot save backup.db',
  run: async (_values, progress) => {
    const pieces: Uint8Array<ArrayBuffer>[] = [];
    let bytes = 0;
    let left: string | undefined;
    for await (const { blob, remaining_bytes } of stream<Snapshot>(
      'maintenance/snapshot',
      [{}],
      new AbortController().signal,
    )) {
      const piece = toArray(fromBase64(blob));
      pieces.push(piece);
      bytes += piece.length;
      left = remaining_bytes;
      progress(`${size(bytes)}, ${size(Number(left ?? 0))} to go`);
    }
    if (bytes === 0 || left !== undefined) throw new Error('the backup ended early');
    save(new Blob(pieces), `quorate-${new Date().toISOString().slice(0, 16).replaceAll(':', '')}.db`);
    return `The backup has ${size(bytes)}.`;
  },
};

function save(blob: Blob, name: string): void {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(blob);
  link.download = name;
  link.click();
  // The browser starts the download asynchronously.
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

export function handOver(machines: readonly Machine[]): Action {
  const others = machines.filter(({ role, isConnected }) => role === 'follower' && isConnected);
  return {
    title: 'Move leadership',
    verb: 'Move leadership',
    fields: [
      { name: 'target', label: 'To', choices: others.map(({ name, member }) => ({ value: member.ID, label: name })) },
    ],
    effect: () => <p>The chosen member leads within a second or so. Writes wait until then, and none is lost.</p>,
    command: ({ target }) => `kvctl move-leader ${others.find(({ member }) => member.ID === target)?.id ?? ''}`,
    run: async ({ target }) => {
      await call('maintenance/transfer-leadership', { targetID: target });
      return `${others.find(({ member }) => member.ID === target)?.name} leads now.`;
    },
  };
}

export const addMember: Action = {
  title: 'Add a member',
  verb: 'Add a member',
  fields: [
    { name: 'url', label: 'Peer URL', hint: 'Where the other members will reach it, such as http://10.0.0.4:2380' },
    {
      name: 'kind',
      label: 'As',
      choices: [
        { value: 'learner', label: 'learner: copies the data first' },
        { value: 'voter', label: 'voting member' },
      ],
    },
  ],
  effect: ({ kind }) => (
    <p>
      {kind === 'learner'
        ? 'It gets all data and has no vote, so it cannot hold up writes. Make it a voting member when it is up to date.'
        : 'It counts at once for what a majority is, also while it does not run yet: start it soon.'}{' '}
      Start kvd there with <Code text="--initial-cluster-state existing" /> and an empty data directory.
    </p>
  ),
  command: ({ url, kind }) => `kvctl member add NAME --peer-urls=${url}${kind === 'learner' ? ' --learner' : ''}`,
  run: async ({ url, kind }) => {
    const request = { peerURLs: [url], isLearner: kind === 'learner' };
    await call<{ header: Header; member: Member }>('cluster/member/add', request);
    return `A member at ${url} was added. Start it now.`;
  },
};

export function removeMember({ name, id, member, isOwn, role }: Machine): Action {
  return {
    title: `Remove ${name}`,
    verb: 'Remove',
    isHarmful: true,
    effect: () => (
      <p>
        {name} leaves the cluster for good and stops. {role === 'leader' && 'It hands leadership over first. '}
        {isOwn && 'It also serves this page, which ends with it. '}
        It can only come back as a new member with an empty data directory.
      </p>
    ),
    command: () => `kvctl member remove ${id}`,
    run: async () => {
      await call('cluster/member/remove', { ID: member.ID });
      return `${name} was removed.`;
    },
  };
}

export function promote({ name, id, member }: Machine): Action {
  return {
    title: `Promote ${name} to a voting member`,
    verb: 'Promote',
    effect: () => <p>From then on it counts for what a majority is. This is refused while it lags behind.</p>,
    command: () => `kvctl member promote ${id}`,
    run: async () => {
      await call('cluster/member/promote', { ID: member.ID });
      return `${name} votes now.`;
    },
  };
}
