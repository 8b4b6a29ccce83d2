/**
 * `fleet status`: shows the replicas of an application that embeds quorate with `cluster.voters`.
 */
import { formatId } from '@quorate/base';
import { FleetStatusResponse, type ReplicaInfo } from '@quorate/proto';
import { type Command, command, group } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import type { Rows } from '../print/columns.ts';
import { lines } from '../print/simple.ts';
import { withSession } from '../session.ts';
import { type ByteString, printable } from '../text/bytes.ts';

const statusCommand: Command = command({
  name: 'status',
  summary: 'Prints the replicas, seats and spares, and whether a replica or a zone may be stopped',
  more: 'After a summary line, the columns are: name, role, state, member ID, peer addresses.\nWith cluster.zone, the zone follows.\n',
  run: async ({ args, line, terminal }) => {
    if (args.length > 0) throw new ExitError(Exit.badArgs, 'fleet status command accepts no arguments');
    await withSession({ terminal, line }, async ({ client, format, call }) => {
      const show =
        format.name === 'table'
          ? format.list(FleetStatusResponse, rowsOf)
          : format.response(
              FleetStatusResponse,
              (status) => summaryOf(status) + zoneSummaryOf(status) + lines(rowsOf(status)),
            );
      const status = await client.cluster.fleetStatus(call);
      if (status.seats > 0) return show(status);
      throw new ExitError(Exit.error, 'this member does not run with cluster.voters; use "kvctl member list"');
    });
  },
});

export const fleetCommand: Command = group({
  name: 'fleet',
  summary: 'Inspects the replicas of an embedded cluster with cluster.voters',
  commands: [statusCommand],
});

function summaryOf({ seats, voters, spares, handover, canLoseVoter }: FleetStatusResponse): ByteString {
  const counts = `${voters} of ${seats} voters running, ${spares} ${spares === 1 ? 'spare' : 'spares'}`;
  const advice = canLoseVoter ? 'one replica may be stopped' : 'do not stop a replica';
  return `${counts}${handover ? ', handover in progress' : ''}: ${advice}\n`;
}

function zoneSummaryOf(status: FleetStatusResponse): ByteString {
  if (!hasZones(status)) return '';
  const { zones, canLoseZone } = status;
  const advice = canLoseZone ? 'one zone may be stopped' : 'do not stop a zone';
  return `voters running in ${zones} ${zones === 1 ? 'zone' : 'zones'}: ${advice}\n`;
}

function rowsOf(status: FleetStatusResponse): Rows {
  const showsZones = hasZones(status);
  return {
    header: ['Name', 'Role', 'State', 'Member ID', 'Peer Addrs', ...(showsZones ? ['Zone'] : [])],
    rows: status.replicas.map((replica) => [
      printable(replica.name),
      replica.isLeader ? 'leader' : printable(replica.role),
      stateOf(replica),
      replica.memberID === 0n ? '-' : formatId(replica.memberID),
      printable(replica.peerURLs.join(',')),
      ...(showsZones ? [printable(replica.zone || '-')] : []),
    ]),
  };
}

function hasZones({ replicas }: FleetStatusResponse): boolean {
  return replicas.some(({ zone }) => zone !== '');
}

function stateOf({ isDown, downReason, isLeaving, absentMs }: ReplicaInfo): ByteString {
  if (!isDown) return isLeaving ? 'leaving' : 'running';
  const state = printable(downReason || 'down');
  return absentMs === 0 ? state : `${state} for ${Math.round(absentMs / 1_000)}s`;
}
