/** The Maintenance view: storage and membership operations. */
import type { VNode } from 'preact';
import { machinesOf, ownName } from '../live/machines.ts';
import { ActionButton } from '../parts/action.tsx';
import { useLive } from '../parts/hooks.ts';
import { Section, Table } from '../parts/layout.tsx';
import { size } from '../text/format.ts';
import {
  addMember,
  backup,
  compaction,
  defragmentation,
  disarm,
  handOver,
  promote,
  removeMember,
} from './maintenance-actions.tsx';

export function MaintenanceView(): VNode {
  const { latest } = useLive();
  if (latest === undefined) return <p class="empty">Loading…</p>;
  const machines = machinesOf(latest);
  const leader = machines.find(({ role }) => role === 'leader');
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
            <ActionButton action={defragmentation(ownName(machines))} />
            <span>The database file has {size(Math.max(0, free))} of free pages.</span>
          </li>
          <li>
            <ActionButton action={disarm} />
            <span>Re-enables writes. Fix the cause of the alarm first.</span>
          </li>
        </ul>
      </Section>
      <Section title="Members" actions={<ActionButton action={addMember} />}>
        <Table
          label="Members"
          rows={machines}
          keyOf={({ id }) => id}
          columns={[
            { title: 'Name', cell: ({ name }) => <b>{name}</b> },
            { title: 'Role', cell: ({ role }) => role },
            { title: 'Peer URLs', cell: ({ member }) => <code>{member.peerURLs?.join(', ')}</code> },
            {
              title: 'Actions',
              cell: (machine) => (
                <span class="actions">
                  {machine.role === 'learner' && <ActionButton action={promote(machine)} isSmall />}
                  {machine.role === 'leader' && machines.length > 1 && machine.isOwn && (
                    <ActionButton action={handOver(machines)} isSmall />
                  )}
                  <ActionButton action={removeMember(machine)} isSmall />
                </span>
              ),
            },
          ]}
        />
        {leader !== undefined && !leader.isOwn && (
          <p class="quiet">To transfer leadership, open the dashboard of the leader, {leader.name}.</p>
        )}
      </Section>
    </>
  );
}
