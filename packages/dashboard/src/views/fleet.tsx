/** The Cluster view's section on a fleet: its replicas, seats and spares. */
import type { VNode } from 'preact';
import { call } from '../api/gateway.ts';
import { numberOf } from '../api/messages.ts';
import { useLiveRequest } from '../components/hooks.ts';
import { type Column, Loaded, Section, Stat, Table, Tag } from '../components/layout.tsx';
import { Text } from '../components/text.tsx';
import { count, span } from '../text/format.ts';

interface Replica {
  readonly name?: string;
  readonly peerURLs?: readonly string[];
  readonly role: string;
  readonly isLeader?: boolean;
  readonly isLeaving?: boolean;
  readonly isDown?: boolean;
  readonly downReason?: string;
  readonly absentMs?: string;
  readonly zone?: string;
  readonly setAside?: number;
  readonly hasDiverged?: boolean;
  readonly secondCluster?: string;
}

interface FleetStatus {
  readonly seats?: number;
  readonly voters?: number;
  readonly spares?: number;
  readonly handover?: boolean;
  readonly canLoseVoter?: boolean;
  readonly canLoseZone?: boolean;
  readonly replicas?: readonly Replica[];
}

/** `isKnown`: the serving member responds and has a quorum, without which there is no status. */
export function FleetSection({ isKnown }: { readonly isKnown: boolean }): VNode {
  return (
    <Section title="Fleet">
      {isKnown ? <CurrentFleet /> : <p class="empty">The fleet's status is unknown. Do not stop a replica.</p>}
    </Section>
  );
}

function CurrentFleet(): VNode {
  const status = useLiveRequest((signal) => call<FleetStatus>('cluster/fleet/status', {}, { signal }), []);
  // An old status could say that it is safe to stop a replica.
  const current = status.error === undefined ? status : { ...status, value: undefined, readAt: undefined };
  return <Loaded of={current}>{(loaded) => <Fleet status={loaded} />}</Loaded>;
}

function Fleet({ status }: { readonly status: FleetStatus }): VNode {
  const { seats = 0, voters = 0, spares = 0, handover, canLoseVoter, canLoseZone, replicas = [] } = status;
  const hasZones = replicas.some(({ zone }) => zone);
  const shown = columns.filter(({ title }) => hasZones || title !== 'Zone');
  return (
    <>
      <dl class="stats">
        <Stat label="Replicas" value={count(replicas.length)} />
        <Stat label="Voters running" value={`${voters} of ${seats}`} />
        <Stat label="Spares" value={count(spares)} />
        <Stat label="Handover" value={handover ? 'in progress' : 'none'} />
        <Stat label="Safe to stop a replica" value={canLoseVoter ? 'yes' : 'no'} />
        {hasZones && <Stat label="Safe to stop a zone" value={canLoseZone ? 'yes' : 'no'} />}
      </dl>
      <Table label="Replicas" columns={shown} rows={replicas} keyOf={(one) => `${one.role} ${one.peerURLs}`} />
    </>
  );
}

const columns: readonly Column<Replica>[] = [
  {
    title: 'Name',
    cell: ({ name }) => (
      <b>
        <Text text={name ?? '–'} />
      </b>
    ),
  },
  { title: 'Zone', cell: ({ zone }) => <Text text={zone || '–'} /> },
  { title: 'Role', cell: ({ role, isLeader }) => (isLeader ? <b>leader</b> : role) },
  { title: 'State', cell: (replica) => <State replica={replica} /> },
  {
    title: 'Peer URLs',
    cell: ({ peerURLs = [] }) => (
      <code>
        <Text text={peerURLs.join(', ')} />
      </code>
    ),
  },
];

function State({ replica }: { readonly replica: Replica }): VNode {
  const absentS = Math.round(numberOf(replica.absentMs) / 1_000);
  const state = replica.downReason || 'down';
  if (replica.isDown && replica.role === 'learner') return <Tag>joining</Tag>;
  if (replica.isDown) return <Tag kind="error">{absentS === 0 ? state : `${state} for ${span(absentS)}`}</Tag>;
  if (replica.secondCluster) return <Tag kind="error">found a second cluster</Tag>;
  if (replica.setAside) return <Tag kind="error">{replica.hasDiverged ? 'diverged data' : 'data'} set aside</Tag>;
  return replica.isLeaving ? <Tag>leaving</Tag> : <Tag kind="good">running</Tag>;
}
