/** The Maintenance view: storage and membership operations. */
import type { VNode } from 'preact';
import { ActionButton } from '../components/action.tsx';
import { useLive } from '../components/hooks.ts';
import { Section, Table } from '../components/layout.tsx';
import { memberStatuses, ownName } from '../live/members.ts';
import { isFleet } from '../live/snapshot.ts';
import { size } from '../text/format.ts';
import { LearnerNote } from './cluster.tsx';
import {
  backup,
  compaction,
  defragmentation,
  disarm,
  promote,
  removeMember,
  transferLeadership,
} from './maintenance-actions.tsx';
import { addMember, UnstartedMembers } from './new-member.tsx';

export function MaintenanceView(): VNode {
  const { latest } = useLive();
  if (latest === undefined) return <p class="empty">Loading…</p>;
  if (latest.status.isLearner) return <LearnerNote />;
  const members = memberStatuses(latest);
  const leader = members.find(({ role }) => role === 'leader');
  const isManual = !isFleet(latest);
  const revision = Number(latest.status.header.revision ?? 0);
  const free = Number(latest.status.dbSize ?? 0) - Number(latest.status.dbSizeInUse ?? 0);
  return (
    <>
      <Section title="Storage">
        <ul class="tasks">
          <li>
            <ActionButton action={backup} />
            <span>Downloads all data, including history, as one backup file.</span>
          </li>
          <li>
            <ActionButton action={compaction(revision)} />
            <span>Frees space by discarding old versions of keys.</span>
          </li>
          <li>
            <ActionButton action={defragmentation(ownName(members))} />
            <span>Defragments only this member, which has {size(Math.max(0, free))} of free pages.</span>
          </li>
          <li>
            <ActionButton action={disarm} />
            <span>Re-enables writes. Fix the cause of the alarm first.</span>
          </li>
        </ul>
      </Section>
      <Section title="Members" actions={isManual && <ActionButton action={addMember(latest.members)} />}>
        <Table
          label="Members"
          rows={members}
          keyOf={({ id }) => id}
          columns={[
            { title: 'Name', cell: ({ name }) => <b>{name}</b> },
            { title: 'Role', cell: ({ role }) => role },
            { title: 'Peer URLs', cell: ({ member }) => <code>{member.peerURLs?.join(', ')}</code> },
            {
              title: 'Actions',
              cell: (status) => (
                <span class="actions">
                  {isManual && status.role === 'learner' && <ActionButton action={promote(status)} isSmall />}
                  {status.role === 'leader' && members.length > 1 && status.isOwn && (
                    <ActionButton action={transferLeadership(members)} isSmall />
                  )}
                  {isManual && <ActionButton action={removeMember(status)} isSmall />}
                </span>
              ),
            },
          ]}
        />
        {isManual ? (
          <UnstartedMembers members={latest.members} />
        ) : (
          <p class="muted">
            The fleet's leader adds, promotes and removes members. To add a replica, start it with the same{' '}
            <code>join</code> option. To remove one, call <code>db.leave()</code> in it before you stop it.
          </p>
        )}
        {leader !== undefined && !leader.isOwn && (
          <p class="muted">To transfer leadership, open the dashboard of the leader, {leader.name}.</p>
        )}
      </Section>
    </>
  );
}
