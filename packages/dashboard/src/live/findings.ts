/**
 * Diagnoses the problems of a cluster, most severe first. Each finding states the impact on clients
 * and the steps to fix it.
 */
import { idText } from '../api/messages.ts';
import { count, counted, size, span } from '../text/format.ts';
import { hasQuorum, type MemberStatus, memberStatuses, ownName, votesOf } from './members.ts';
import { isFleet, type Snapshot } from './snapshot.ts';
import { compactedRevision, spaceOf } from './statistics.ts';

export interface Finding {
  /** Identifies the problem while its title changes. Default: the title. */
  readonly id?: string;
  /**
   * `error`: requests are being rejected. `warning`: they will be soon, or after another failure.
   */
  readonly level: 'error' | 'warning';
  readonly title: string;
  readonly reason: string;
  /** The steps to fix the problem, in order. */
  readonly steps: readonly Step[];
  /** An alternative to all of the steps. */
  readonly otherwise?: Step;
}

export interface Step {
  readonly text: string;
  /** The equivalent command. */
  readonly command?: string;
  /** The dashboard action that performs this step. */
  readonly action?: 'backup' | 'compact' | 'defragment' | 'disarm';
  /** Shows the breakdown of space usage with this step. */
  readonly isSpaceShown?: true;
}

const dayS = 86_400;

export function findingsOf(snapshot: Snapshot): readonly Finding[] {
  const members = memberStatuses(snapshot);
  return [
    ...quorumless(snapshot, members),
    ...corruption(snapshot, members),
    ...spaceFindings(snapshot, members),
    ...unreachable(snapshot, members),
    ...hostWarnings(snapshot, ownName(members)),
  ];
}

/** Returns the active alarms by type, with the names of the members that raised them. */
export function alarmsOf(
  { metrics }: Snapshot,
  members: readonly MemberStatus[],
): ReadonlyMap<string, readonly string[]> {
  const found = new Map<string, string[]>();
  for (const { labels, value } of metrics.all('etcd_debugging_server_alarms')) {
    const { alarm_type: type = '', server_id: id = '' } = labels;
    if (value !== 1) continue;
    const name = members.find((status) => status.id === id)?.name ?? id;
    found.set(type, [...(found.get(type) ?? []), name]);
  }
  return found;
}

const voterStep: Step = { text: 'Open the dashboard of a voting member to check the cluster.' };

function quorumless(snapshot: Snapshot, members: readonly MemberStatus[]): readonly Finding[] {
  if (hasQuorum(snapshot, members)) return [];
  const hasLeader = idText(snapshot.status.leader) !== '0';
  if (snapshot.status.isLearner) {
    if (hasLeader) return [];
    const reason = 'It receives no changes, so its keys may be stale.';
    return [{ level: 'warning', title: 'This learner has no leader', reason, steps: [voterStep] }];
  }
  const { all, needed, reached } = votesOf(members);
  const down = members.filter(({ isConnected, member }) => !isConnected && !member.isLearner).map(({ name }) => name);
  const title = hasLeader
    ? `${ownName(members)} cannot reach a quorum`
    : 'Writes are failing: the cluster has no leader';
  if (reached >= needed) {
    const reason = `${ownName(members)} can reach ${reached} of ${all} voting members, which is a quorum.`;
    return [{ level: 'error', title, reason, steps: [{ text: 'An election is in progress. Wait a few seconds.' }] }];
  }
  return [
    {
      level: 'error',
      title,
      reason:
        `A quorum is ${needed} of ${all} voting members, but ${ownName(members)} can reach ` +
        `${reached === 1 ? 'only itself' : `only ${reached}`}. Unreachable: ${listed(down)}. ` +
        'Keys can still be read here, but may be stale.',
      steps: [
        { text: `Restart the unreachable ${down.length > 1 ? 'members' : 'member'}, or restore network connectivity.` },
      ],
    },
  ];
}

const disarmStep: Step = { text: 'Disarm the alarm.', command: 'kvctl alarm disarm', action: 'disarm' };

function corruption(snapshot: Snapshot, members: readonly MemberStatus[]): readonly Finding[] {
  const corrupt = alarmsOf(snapshot, members).get('CORRUPT');
  if (corrupt === undefined) return [];
  return [
    {
      level: 'error',
      title: `Writes are rejected: the data on ${listed(corrupt)} differs from the other members`,
      reason: 'A consistency check raised the CORRUPT alarm. Reads and watches still work.',
      steps: [
        {
          text: 'Compare the hashes at the same revision to confirm which member differs.',
          command: 'kvctl endpoint hashkv --cluster -w table',
        },
        {
          text: 'Restart that member once with this additional flag, so that it copies the data from the others. Keep its data directory.',
          command: '--rebuild-store=yes',
        },
        disarmStep,
      ],
    },
  ];
}

/** A member counts as full from this share of its quota, because a large write may no longer fit. */
const fullShare = 0.95;
const nearlyFullShare = 0.8;
/** Compacting less than this share of the space in use does not make a full member writable. */
const littleHistoryShare = 1 - fullShare;
/** A member under load is always a few entries behind. */
const caughtUpLagMax = 100;

/**
 * Judges by the sizes of all voters, because any of them raises the alarm for the cluster. Peers do
 * not report their quotas, so that of the serving member stands for all.
 */
function spaceFindings(snapshot: Snapshot, members: readonly MemberStatus[]): readonly Finding[] {
  const { quotaBytes = Number.POSITIVE_INFINITY, historyBytes = 0 } = spaceOf(snapshot);
  const alarmed = alarmsOf(snapshot, members).get('NOSPACE');
  const usage = spaceText(snapshot, members);
  if (alarmed !== undefined && snapshot.status.isLearner)
    return [{ level: 'error', title: 'Writes are rejected: NOSPACE is active', reason: usage, steps: [voterStep] }];
  // History is no risk where the members compact it before they reject a write.
  const isAutomatic = alarmed === undefined && snapshot.metrics.value('quorate_auto_compaction_on_nospace') === 1;
  const above = (share: number, some: readonly MemberStatus[]): MemberStatus[] =>
    some.filter(({ usedBytes = 0 }) => usedBytes - (isAutomatic ? historyBytes : 0) >= share * quotaBytes);
  const voters = members.filter(({ role }) => role !== 'learner');
  const [full, nearlyFull] = [above(fullShare, voters), above(nearlyFullShare, voters)];
  const largestBytes = Math.max(...voters.map(({ usedBytes = 0 }) => usedBytes));
  const steps = freeSpaceSteps(snapshot, members, nearlyFull, largestBytes);
  if (alarmed !== undefined && full.length > 0) {
    const title = `Writes are rejected: ${fullText(full, voters)}`;
    const reason = `A write exceeded the space quota and raised the NOSPACE alarm. ${usage} Reads and deletes still work.`;
    return [{ id: 'space', level: 'error', title, reason, steps: [...steps, disarmStep], otherwise: largerQuota }];
  }
  const findings: Finding[] = [];
  if (alarmed !== undefined) {
    const title = 'Writes are rejected: there is free space, but the NOSPACE alarm is still active';
    const reason = `${usage} If the alarm returns, check the quota of ${listed(alarmed)}, which raised it.`;
    findings.push({ level: 'error', title, reason, steps: [disarmStep] });
  }
  if (nearlyFull.length > 0) {
    const { name } = nearlyFull.find(({ usedBytes }) => usedBytes === largestBytes)!;
    const title = `The database on ${name} is ${Math.floor((100 * largestBytes) / quotaBytes)}% full: writes are rejected at 100%`;
    findings.push({ id: 'space', level: 'warning', title, reason: usage, steps, otherwise: largerQuota });
  } else if (!isFleet(snapshot)) {
    // A learner raises no alarm and serves no defragmentation. A fleet soon promotes it, which changes both.
    for (const { name } of above(nearlyFullShare, members)) {
      const title = `The database on the learner ${name} is nearly full`;
      const next = snapshot.status.isLearner ? voterStep : offlineDefragmentation;
      findings.push({ level: 'warning', title, reason: usage, steps: [next] });
    }
  }
  return findings;
}

function fullText(full: readonly MemberStatus[], members: readonly MemberStatus[]): string {
  const names = full.map(({ name }) => name);
  if (names.length === 1) return `the database on ${names[0]} is full`;
  return `the database is full on ${names.length === members.length ? 'all members' : listed(names)}`;
}

function spaceText(snapshot: Snapshot, members: readonly MemberStatus[]): string {
  const { usedBytes, quotaBytes, historyBytes } = spaceOf(snapshot);
  const quota = quotaBytes === undefined ? '' : ` of ${size(quotaBytes)}`;
  const history = historyBytes === undefined ? '' : `, including ${size(historyBytes)} of history`;
  const others = members.flatMap(({ isOwn, name, usedBytes: used }) =>
    isOwn || used === undefined ? [] : [`${name} uses ${size(used)}`],
  );
  return `${[`${ownName(members)} uses ${size(usedBytes)}${quota}${history}`, ...others].join('; ')}.`;
}

const offlineDefragmentation: Step = {
  text: 'Before you promote it, stop it, defragment its data directory, and start it again.',
  command: 'kvctl defrag --data-dir DIR',
};

const largerQuota: Step = { text: 'restart all members with a larger', command: '--quota-backend-bytes' };

/** Returns the steps that `nearlyFull` still need, starting with the next one. */
function freeSpaceSteps(
  snapshot: Snapshot,
  members: readonly MemberStatus[],
  nearlyFull: readonly MemberStatus[],
  largestBytes: number,
): readonly Step[] {
  const hasOwn = nearlyFull.some(({ isOwn }) => isOwn);
  const defragmentation = (lead: string): Step => ({
    text:
      `${lead} ${listed(nearlyFull.map(({ name }) => name))}, because partly empty pages count against the quota. ` +
      (hasOwn && members.length > 1 ? 'The button defragments only this member, and the command all of them. ' : '') +
      'On Windows, stop each member and pass --data-dir instead of --cluster.',
    command: 'kvctl defrag --cluster',
    ...(hasOwn && { action: 'defragment' }),
  });
  // Members that have caught up store the same data, so a much smaller one proves that the data fits.
  const fits = members.some(
    ({ lag = 0, usedBytes = largestBytes }) => lag < caughtUpLagMax && usedBytes < nearlyFullShare * largestBytes,
  );
  if (fits) return [defragmentation('Defragment')];
  const revision = Number(snapshot.status.header.revision ?? 0);
  const { usedBytes, historyBytes = 0 } = spaceOf(snapshot);
  const deletion = { text: 'Most of the space is not history. Delete the keys that you no longer need.' };
  const cleanup = (lead: string): readonly Step[] => [
    { text: `${lead} the keys that use the most space, and stop the client that writes them.`, isSpaceShown: true },
    {
      text: 'If you may need old versions later, save a snapshot. Compaction discards them.',
      command: 'kvctl snapshot save backup.db',
      action: 'backup',
    },
    ...(historyBytes < usedBytes / 2 ? [deletion] : []),
    { text: 'Compact the history.', command: `kvctl compaction ${revision} --physical`, action: 'compact' },
  ];
  // Clients may have written since the compaction.
  const compacted = compactedRevision(snapshot);
  return compacted >= revision || (compacted > 0 && historyBytes < littleHistoryShare * usedBytes)
    ? [defragmentation('The history is compacted. Defragment'), ...cleanup('If that does not free enough, find')]
    : [...cleanup('Find'), defragmentation('If that does not free enough, defragment')];
}

function unreachable(snapshot: Snapshot, members: readonly MemberStatus[]): readonly Finding[] {
  const down = members.filter(({ isConnected, isJoining }) => !isConnected && !isJoining);
  if (down.length === 0 || !hasQuorum(snapshot, members)) return [];
  const { needed, reached } = votesOf(members);
  const spare = reached - needed;
  return [
    {
      level: 'warning',
      title: `${listed(down.map(({ name }) => name))} ${down.length > 1 ? 'are' : 'is'} unreachable`,
      reason:
        spare > 0
          ? `The cluster has a quorum and can tolerate ${counted(spare, 'more failure')}.`
          : 'The cluster has a quorum, but will lose it if one more member fails.',
      steps: [{ text: `Check ${down.length > 1 ? 'their hosts and logs' : 'its host and its log'}.` }],
    },
  ];
}

/** Checks the host of the serving member. Other members report theirs on their own dashboards. */
function hostWarnings({ metrics, at }: Snapshot, name: string): readonly Finding[] {
  const findings: Finding[] = [];
  const warn = (title: string, reason: string, step: string): number =>
    findings.push({ level: 'warning', title, reason, steps: [{ text: step }] });
  metrics.all('quorate_disk_free_bytes').forEach(({ labels, value: free }) => {
    const whole = metrics.value('quorate_disk_size_bytes', labels) ?? Number.POSITIVE_INFINITY;
    if (free / whole >= 0.1) return;
    const reason = `${size(free)} of ${size(whole)} is free. A member exits when it cannot write its WAL.`;
    warn(
      `The disk on ${name} is nearly full`,
      reason,
      'Free up space outside the data directory, or enlarge the disk.',
    );
  });
  const ends = metrics.all('quorate_certificate_expiration_timestamp_seconds').map(({ value }) => value);
  const left = Math.min(...ends) - at.getTime() / 1_000;
  if (left < 14 * dayS) {
    const title =
      left > 0 ? `A certificate on ${name} expires in ${span(left)}` : `A certificate on ${name} has expired`;
    warn(
      title,
      'Clients and peers refuse connections that use an expired certificate.',
      'Replace the certificate and key files. Restart the member only if the key is a systemd credential.',
    );
  }
  const [open, openMax] = [metrics.value('os_fd_used'), metrics.value('os_fd_limit')];
  if (open !== undefined && openMax !== undefined && open > 0.8 * openMax) {
    const reason = `${count(open)} of ${count(openMax)} are in use. At the limit, new connections are refused.`;
    warn(
      `${name} is running out of file descriptors`,
      reason,
      'Close unused connections, or raise the open file limit.',
    );
  }
  return findings;
}

export function listed(names: readonly string[]): string {
  return names.length < 2 ? names.join() : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`;
}
