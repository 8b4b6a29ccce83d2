/** The Cluster view: current problems, members, space usage and leader elections. */
import type { VNode } from 'preact';
import { idText } from '../api/messages.ts';
import { type Action, ActionButton } from '../components/action.tsx';
import { useLive } from '../components/hooks.ts';
import { type Column, Section, Stat, Table, Tag } from '../components/layout.tsx';
import { Code } from '../components/text.tsx';
import { alarmsOf, findingsOf, listed, type Step } from '../live/findings.ts';
import { hasQuorum, type MemberStatus, memberStatuses, ownName, votesOf } from '../live/members.ts';
import { type Change, current } from '../live/poll.ts';
import { isFleet, type Snapshot } from '../live/snapshot.ts';
import { spaceOf } from '../live/statistics.ts';
import { clock, count, short, size, span, time } from '../text/format.ts';
import { FleetSection } from './fleet.tsx';
import { LargestKeys } from './largest.tsx';
import { backup, compaction, defragmentation, disarm } from './maintenance-actions.tsx';
import { QueueFailures } from './queue-failures.tsx';

export function ClusterView(): VNode {
  const { latest, outage, points, leaders } = useLive();
  if (latest === undefined) return <p class="empty">Loading…</p>;
  const members = memberStatuses(latest);
  const isStale = outage !== undefined;
  const last = isStale ? undefined : points.find(({ at }) => at === latest.at);
  const { header } = latest.status;
  return (
    <>
      <Findings snapshot={latest} members={members} isStale={isStale} />
      {!latest.status.isLearner && <QueueFailures />}
      <dl class="stats">
        <Stat label="Revision" value={count(Number(header.revision ?? 0))} />
        <Stat label="Keys" value={count(latest.metrics.value('etcd_debugging_mvcc_keys_total') ?? 0)} />
        <Stat label="Reads/s" value={last?.reads === undefined ? '–' : short(last.reads)} />
        <Stat label="Writes/s" value={last?.writes === undefined ? '–' : short(last.writes)} />
        <Stat label="Watches" value={count(latest.metrics.value('etcd_debugging_mvcc_watcher_total') ?? 0)} />
        <Stat label="Leases" value={count(latest.metrics.value('quorate_leases') ?? 0)} />
      </dl>
      <Section title="Members">
        <Table label="Members" columns={columnsOf(isStale)} rows={members} keyOf={({ id }) => id} />
      </Section>
      {isFleet(latest) && <FleetSection isKnown={!isStale && hasQuorum(latest, members)} />}
      <div class="columns">
        <SpaceSection snapshot={latest} members={members} />
        <LeadersSection leaders={leaders} members={members} snapshot={latest} />
      </div>
    </>
  );
}

interface FindingsProps {
  readonly snapshot: Snapshot;
  readonly members: readonly MemberStatus[];
  /** True if the member has stopped responding since the snapshot. */
  readonly isStale: boolean;
}

/** The actions that findings refer to by name. */
const actions: Readonly<Record<NonNullable<Step['action']>, (snapshot: Snapshot) => Action>> = {
  backup: () => backup,
  compact: ({ status }) => compaction(Number(status.header.revision ?? 0)),
  defragment: (snapshot) => defragmentation(ownName(memberStatuses(snapshot))),
  disarm: () => disarm,
};

function Findings(props: FindingsProps): VNode {
  const { snapshot } = props;
  const findings = findingsOf(snapshot);
  return (
    <div class="findings" aria-live="polite">
      <Verdict {...props} hasFindings={findings.length > 0} />
      {findings.map(({ id, level, title, reason, steps, otherwise }) => (
        <article key={id ?? title} class={`finding ${level}`}>
          <h2>
            <span aria-hidden="true">{level === 'error' ? '✕' : '!'} </span>
            {title}
          </h2>
          <p>{reason}</p>
          <ol class={steps.length === 1 ? 'plain' : ''}>
            {steps.map(({ text, command, action, isSpaceShown }) => (
              <li key={text}>
                {text}
                {isSpaceShown && <LargestKeys snapshot={snapshot} />}
                {command !== undefined && (
                  <div class="step">
                    {action !== undefined && <ActionButton action={actions[action](snapshot)} isSmall />}
                    <Code text={command} />
                  </div>
                )}
              </li>
            ))}
          </ol>
          {otherwise !== undefined && (
            <p>
              <b>Alternatively,</b> {otherwise.text} {otherwise.command && <Code text={otherwise.command} />}
            </p>
          )}
        </article>
      ))}
    </div>
  );
}

/** Vouches for the cluster only with a current status from a voting member. */
function Verdict({
  snapshot,
  members,
  isStale,
  hasFindings,
}: FindingsProps & { readonly hasFindings: boolean }): VNode | null {
  if (isStale) {
    return (
      <p class="finding warning">
        <b>The cluster's health is unknown</b>
        <br />
        The status below is from {clock(snapshot.at)}, when this member last responded.
      </p>
    );
  }
  if (snapshot.status.isLearner) return <LearnerNote />;
  if (hasFindings) return null;
  const { all, reached } = votesOf(members);
  return (
    <p class="finding good">
      <b>
        <span aria-hidden="true">✓ </span>The cluster is accepting reads and writes
      </b>
      <br />
      {reached} of {all} voting members are connected. The leader is{' '}
      {members.find(({ role }) => role === 'leader')?.name}.
    </p>
  );
}

export function LearnerNote(): VNode {
  return (
    <p class="finding warning">
      <b>This member is a learner</b>
      <br />
      It shows only its own status, load and keys. For the other members, the other views and any change, open the
      dashboard of a voting member.
    </p>
  );
}

const columnsOf = (isStale: boolean): readonly Column<MemberStatus>[] => [
  { title: 'Name', cell: (status) => <MemberName status={status} /> },
  { title: 'Role', cell: ({ role }) => (role === 'leader' ? <b>leader</b> : role) },
  {
    title: 'State',
    cell: ({ isConnected, isJoining }) => {
      if (isStale) return <Tag>unknown</Tag>;
      if (isJoining) return <Tag>joining</Tag>;
      return isConnected ? <Tag kind="good">connected</Tag> : <Tag kind="error">unreachable</Tag>;
    },
  },
  { title: 'Lag (entries)', isNumber: true, cell: ({ lag }) => (lag === undefined ? '–' : count(lag)) },
  {
    title: 'DB size in use',
    isNumber: true,
    cell: ({ usedBytes }) => (usedBytes === undefined ? '–' : size(usedBytes)),
  },
  { title: 'RTT', isNumber: true, cell: ({ roundTrip }) => (roundTrip === undefined ? '–' : time(roundTrip)) },
  { title: 'Version', cell: ({ version }) => version ?? '–' },
  { title: 'ID', cell: ({ id }) => <code>{id}</code> },
];

function MemberName({ status }: { readonly status: MemberStatus }): VNode {
  const { name, isOwn, member } = status;
  const [url] = member.clientURLs ?? [];
  if (isOwn) {
    return (
      <>
        <b>{name}</b> <span class="muted">this member</span>
      </>
    );
  }
  // Client URLs are user input, so only HTTP and HTTPS URLs become links.
  if (url === undefined || !/^https?:\/\//.test(url) || !isOnClientPort()) return <b>{name}</b>;
  return (
    <a href={`${url.replace(/\/$/, '')}/dashboard`} rel="noreferrer">
      {name}
    </a>
  );
}

/** With --dashboard=metrics, the other members' dashboards are on ports that are not advertised. */
function isOnClientPort(): boolean {
  const own = current().latest;
  const { clientURLs = [] } = own?.members.find(({ ID }) => ID === own.status.header.member_id) ?? {};
  return clientURLs.some((url) => URL.canParse(url) && new URL(url).port === location.port);
}

interface SpaceProps {
  readonly snapshot: Snapshot;
  readonly members: readonly MemberStatus[];
}

function SpaceSection({ snapshot, members }: SpaceProps): VNode {
  const space = spaceOf(snapshot);
  const { usedBytes, historyBytes = 0, fileBytes, quotaBytes } = space;
  const whole = quotaBytes ?? fileBytes;
  const live = Math.max(0, usedBytes - historyBytes);
  const share = (bytes: number): number => Math.min(100, (100 * bytes) / Math.max(1, whole));
  const alarms = alarmsOf(snapshot, members);
  return (
    <Section title={`Storage on ${ownName(members)}`}>
      <svg class="bar" viewBox="0 0 100 4" preserveAspectRatio="none" aria-hidden="true">
        <rect class="live" width={share(live)} height="4" />
        <rect class="history" x={share(live)} width={share(historyBytes)} height="4" />
      </svg>
      <dl class="list">
        <dt>
          <span class="swatch live" aria-hidden="true" /> Current keys
        </dt>
        <dd>{size(live)}</dd>
        {space.historyBytes !== undefined && (
          <>
            <dt>
              <span class="swatch history" aria-hidden="true" /> History
            </dt>
            <dd>{size(historyBytes)}</dd>
          </>
        )}
        <dt>Quota</dt>
        <dd>{quotaBytes === undefined ? 'none' : `${Math.round(share(usedBytes))}% of ${size(quotaBytes)}`}</dd>
        <dt>Database file</dt>
        <dd>{size(fileBytes)}</dd>
        <dt>Alarms</dt>
        <dd>
          {alarms.size === 0
            ? 'none'
            : [...alarms].map(([type, names]) => `${type} (cluster-wide), raised by ${listed(names)}`).join('. ')}
        </dd>
      </dl>
      {!isSpaceInFindings(snapshot) && <LargestKeys snapshot={snapshot} />}
    </Section>
  );
}

function isSpaceInFindings(snapshot: Snapshot): boolean {
  return findingsOf(snapshot).some(({ steps }) => steps.some(({ isSpaceShown }) => isSpaceShown));
}

interface LeadersProps extends SpaceProps {
  readonly leaders: readonly Change[];
}

function LeadersSection({ leaders, members, snapshot }: LeadersProps): VNode {
  const nameOf = (id: string | undefined): string =>
    members.find(({ member }) => member.ID === id)?.name ?? (id === undefined ? 'no leader' : `member ${idText(id)}`);
  const changes = snapshot.metrics.value('etcd_server_leader_changes_seen_total') ?? 0;
  const startedS = snapshot.metrics.value('process_start_time_seconds');
  const runs = startedS === undefined ? '' : ` (${span(snapshot.at.getTime() / 1_000 - startedS)} ago)`;
  return (
    <Section title="Leader elections">
      <dl class="list">
        <dt>Raft term</dt>
        <dd>{snapshot.status.raftTerm ?? 0}</dd>
        <dt>Leader changes since startup{runs}</dt>
        <dd>{count(changes)}</dd>
      </dl>
      <h3>Leaders since this page was opened</h3>
      <ol class="plain">
        {leaders.slice(0, 8).map(({ at, leader, term }) => (
          <li key={`${term} ${leader}`}>
            <time>{clock(at)}</time> {nameOf(leader)} <span class="muted">term {term}</span>
          </li>
        ))}
      </ol>
    </Section>
  );
}
