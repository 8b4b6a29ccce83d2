/** The view of standby groups: which hosts are active, and the condition of the others. */
import {
  overviewOf,
  type StandbyCondition,
  type StandbyGroupSummary,
  type StandbyMemberStatus,
} from '@quorate/standby/browser';
import type { VNode } from 'preact';
import { useLiveRequest } from '../components/hooks.ts';
import { type Column, Loaded, Section, Table, Tag, type TagKind } from '../components/layout.tsx';
import { Code, Text } from '../components/text.tsx';
import { standbyGroups } from '../keys/standby.ts';
import { clock, counted } from '../text/format.ts';

const conditionKinds: Readonly<Record<StandbyCondition, TagKind>> = {
  active: 'good',
  standby: 'plain',
  draining: 'warning',
  drained: 'warning',
  blocked: 'error',
  failing: 'error',
  'other realm': 'plain',
  'cannot write': 'error',
  stopped: 'plain',
  unavailable: 'error',
};

export function StandbyView(): VNode {
  const request = useLiveRequest(standbyGroups, []);
  return (
    <>
      <p class="lead">
        A standby group runs a program on one of several hosts and fails over when that host goes down.
      </p>
      <Loaded of={request}>
        {(states) =>
          states.length === 0 ? (
            <p class="empty">
              There are no standby groups. To create one, run <Code text="kvctl standby run GROUP -- COMMAND" /> on two
              hosts.
            </p>
          ) : (
            overviewOf(states).groups.map((summary, i) => (
              <GroupSection key={summary.group} summary={summary} members={states[i]!.status.members} />
            ))
          )
        }
      </Loaded>
    </>
  );
}

const columns: readonly Column<StandbyMemberStatus>[] = [
  {
    title: 'Host',
    cell: ({ name }) => (
      <b>
        <Text text={name} />
      </b>
    ),
  },
  {
    title: 'Condition',
    cell: ({ condition, reason }) => (
      <>
        <Tag kind={conditionKinds[condition]}>{condition}</Tag> {reason !== undefined && <Text text={reason} />}
      </>
    ),
  },
  { title: 'Address', cell: ({ address }) => (address === '' ? '–' : <Text text={address} />) },
  { title: 'Priority', isNumber: true, cell: ({ priority }) => priority },
  { title: 'Since', cell: ({ since }) => (since === undefined ? '–' : clock(since)) },
];

interface GroupProps {
  readonly summary: StandbyGroupSummary;
  readonly members: readonly StandbyMemberStatus[];
}

function GroupSection({ summary: { group, active, maintenance, problems }, members }: GroupProps): VNode {
  const held = active.filter((host) => host !== undefined).length;
  // The problems of individual hosts appear in their rows.
  const groupProblems = problems.filter(({ machine }) => machine === undefined);
  return (
    <Section
      title={<Text text={group} />}
      actions={
        <>
          {maintenance && <Tag kind="warning">maintenance: no failover</Tag>}
          <Tag kind={held === active.length ? 'good' : 'error'}>
            {held} of {counted(active.length, 'role')} active
          </Tag>
        </>
      }
    >
      {groupProblems.map(({ text }) => (
        <p key={text} class="finding warning">
          Warning: <Text text={text} />
        </p>
      ))}
      <Table label={`Hosts of ${group}`} rows={members} keyOf={({ name }) => name} columns={columns} />
    </Section>
  );
}
