/** Standby groups: which machine runs the program, and which would take over. */
import type { VNode } from 'preact';
import { usePolling, useRequest } from '../components/hooks.ts';
import { Loaded, Section, Table, Tag } from '../components/layout.tsx';
import { Code, Pieces } from '../components/text.tsx';
import { type StandbyGroup, type StandbyMember, standbyGroups } from '../keys/standby.ts';
import { clock, counted } from '../text/format.ts';
import { piecesOf } from '../text/visible.ts';

const kinds = {
  active: 'good',
  standby: 'plain',
  drained: 'warning',
  failing: 'error',
  stopped: 'plain',
  'not reachable': 'error',
} as const;

export function StandbyView(): VNode {
  const groups = useRequest(standbyGroups, []);
  usePolling(3_000, groups);
  return (
    <>
      <p class="lead">
        A standby group keeps a program running on one of several machines, and on another one when that fails.
      </p>
      <Loaded of={groups}>
        {(list) =>
          list.length === 0 ? (
            <p class="empty">
              There are no groups. <Code text="kvctl standby run GROUP -- COMMAND" /> on two machines begins one.
            </p>
          ) : (
            list.map((group) => <GroupSection key={group.name} group={group} />)
          )
        }
      </Loaded>
    </>
  );
}

function GroupSection({ group }: { readonly group: StandbyGroup }): VNode {
  const { name, members, actives, isInMaintenance } = group;
  const active = members.filter(({ state }) => state === 'active').length;
  return (
    <Section
      title={name}
      actions={
        <>
          {isInMaintenance && <Tag kind="warning">maintenance: nothing is taken over</Tag>}
          <Tag kind={active >= actives ? 'good' : 'error'}>
            {active} of {counted(actives, 'machine')} active
          </Tag>
        </>
      }
    >
      <Table
        label={`Machines of ${name}`}
        rows={members}
        keyOf={(member) => member.name}
        empty="No machine is known."
        columns={[
          {
            title: 'Machine',
            cell: (member) => (
              <b>
                <Text text={member.name} />
              </b>
            ),
          },
          { title: 'State', cell: (member) => <State member={member} /> },
          { title: 'Address', cell: ({ address }) => (address === '' ? '–' : <Text text={address} />) },
          { title: 'Priority', isNumber: true, cell: ({ priority }) => priority },
          { title: 'Since, or last seen', cell: ({ since }) => (since === undefined ? '–' : clock(since)) },
        ]}
      />
    </Section>
  );
}

function State({ member: { state, reason } }: { readonly member: StandbyMember }): VNode {
  return (
    <>
      <Tag kind={kinds[state]}>{state}</Tag> {reason !== undefined && <Text text={reason} />}
    </>
  );
}

function Text({ text }: { readonly text: string }): VNode {
  return (
    <bdi>
      <Pieces pieces={piecesOf(text, true)} />
    </bdi>
  );
}
