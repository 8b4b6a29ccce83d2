import { expect, test } from 'vitest';
import { Metrics, quantile } from '../api/metrics.ts';
import { findingsOf } from './findings.ts';
import type { Snapshot } from './snapshot.ts';
import { dataPointOf } from './statistics.ts';

const members = [1, 2, 3].map((id) => ({ ID: String(id), name: `m${id}` }));

/** Builds a snapshot of member m1, with `lines` as additional metrics. */
function snapshot(lines: readonly string[], status: Partial<Snapshot['status']> = {}): Snapshot {
  const connected = ['2', '3'].map((id) => `etcd_network_active_peers{Local="1",Remote="${id}"} 1`);
  return {
    at: new Date(0),
    metrics: new Metrics(
      [...connected.filter((line) => !lines.includes(line.replace(/1$/, '0'))), ...lines].join('\n'),
    ),
    status: {
      header: { member_id: '1', revision: '70' },
      version: '3.7.4',
      leader: '2',
      dbSizeInUse: '50',
      dbSizeQuota: '100',
      ...status,
    },
    members,
  };
}

const down = (id: number): string => `etcd_network_active_peers{Local="1",Remote="${id}"} 0`;
const used = (id: number, bytes: number): string => `quorate_peer_store_in_use_bytes{To="${id}"} ${bytes}`;
const alarm = 'etcd_debugging_server_alarms{server_id="3",alarm_type="NOSPACE"} 1';
const commands = (given: Snapshot): unknown[][] =>
  findingsOf(given).map(({ steps }) => steps.map(({ command }) => command));
const titles = (given: Snapshot): string[] => findingsOf(given).map(({ level, title }) => `${level}: ${title}`);

test('reports nothing for a healthy cluster', () => {
  expect(titles(snapshot([]))).toEqual([]);
});

test('lists the steps and commands that free space in a full database', () => {
  const full = snapshot([alarm, used(3, 99)], { dbSizeInUse: '90' });
  expect(titles(full)).toEqual(['error: Writes are rejected: the database on m3 is full']);
  const { steps, reason } = findingsOf(full)[0]!;
  expect(steps.map(({ action }) => action)).toEqual([
    undefined,
    'backup',
    undefined,
    'compact',
    'defragment',
    'disarm',
  ]);
  expect(steps.map(({ isSpaceShown }) => isSpaceShown)).toEqual([true, ...Array(5)]);
  expect(steps.at(-2)?.command).toBe('kvctl defrag --cluster');
  expect(steps.map(({ command }) => command)).toContain('kvctl compaction 70 --physical');
  expect(reason).toContain('m1 uses 90 B of 100 B; m3 uses 99 B.');
  expect(titles(snapshot([], { dbSizeInUse: '85' }))).toEqual([
    'warning: The database on m1 is 85% full: writes are rejected at 100%',
  ]);
});

test('advises deleting keys only if current keys use most of the space', () => {
  const isAdvised = (historyBytes: number): boolean => {
    const [finding] = findingsOf(snapshot([`quorate_history_size_in_bytes ${historyBytes}`], { dbSizeInUse: '90' }));
    return finding!.steps.some(({ text }) => text.includes('Delete the keys that you no longer need'));
  };
  expect([isAdvised(10), isAdvised(80)]).toEqual([true, false]);
});

test('reports whether one, some or all members are full', () => {
  const title = (own: number, second: number): string | undefined =>
    titles(snapshot([alarm, used(2, second), used(3, 99)], { dbSizeInUse: String(own) }))[0];
  expect(title(50, 50)).toBe('error: Writes are rejected: the database on m3 is full');
  expect(title(50, 98)).toBe('error: Writes are rejected: the database is full on m2 and m3');
  expect(title(97, 98)).toBe('error: Writes are rejected: the database is full on all members');
});

test('advises only defragmenting the members that are much larger than one that has caught up', () => {
  const uneven = snapshot([used(2, 99), used(3, 85)], { dbSizeInUse: '19' });
  expect(titles(uneven)).toEqual(['warning: The database on m2 is 99% full: writes are rejected at 100%']);
  const { steps } = findingsOf(uneven)[0]!;
  expect(steps).toEqual([{ text: expect.stringMatching(/^Defragment m2 and m3,/), command: 'kvctl defrag --cluster' }]);
  const lagging = snapshot([used(2, 5), 'quorate_peer_behind_entries{To="2"} 9000', used(3, 0)], { dbSizeInUse: '90' });
  expect(commands(lagging)[0]).toContain('kvctl compaction 70 --physical');
});

test('starts with defragmentation once the history is compacted', () => {
  const compacted = snapshot([alarm, 'etcd_debugging_mvcc_compact_revision 70'], { dbSizeInUse: '99' });
  expect(commands(compacted)[0]![0]).toBe('kvctl defrag --cluster');
});

test('starts with defragmentation although clients have written since the compaction', () => {
  const next = (historyBytes: number): unknown => {
    const lines = ['etcd_debugging_mvcc_compact_revision 60', `quorate_history_size_in_bytes ${historyBytes}`];
    return commands(snapshot(lines, { dbSizeInUse: '90' }))[0]![0];
  };
  expect([next(1), next(30)]).toEqual(['kvctl defrag --cluster', undefined]);
});

test('advises defragmenting a learner offline, and does not wait for that to disarm', () => {
  const withLearner = (lines: string[]): Snapshot => ({
    ...snapshot(['etcd_network_active_peers{Local="1",Remote="4"} 1', used(4, 99), ...lines]),
    members: [...members, { ID: '4', name: 'm4', isLearner: true }],
  });
  expect(commands(withLearner([alarm]))).toEqual([['kvctl alarm disarm'], ['kvctl defrag --data-dir DIR']]);
  expect(commands(withLearner(['quorate_fleet_seats 3']))).toEqual([]);
});

test("refers a full learner's page to a voting member, because a learner rejects every step", () => {
  const stepsOf = (lines: string[]): unknown =>
    findingsOf({
      ...snapshot(lines, { isLearner: true, dbSizeInUse: '99' }),
      members: [{ ID: '1', isLearner: true }],
    }).map(({ steps }) => steps);
  const referral = [[{ text: expect.stringContaining('Open the dashboard of a voting member') }]];
  expect([stepsOf([]), stepsOf([alarm])]).toEqual([referral, referral]);
});

test('advises disarming first once no member is full', () => {
  expect(commands(snapshot([alarm, used(3, 19)], { dbSizeInUse: '19' }))).toEqual([['kvctl alarm disarm']]);
  expect(titles(snapshot([alarm, used(3, 85)], { dbSizeInUse: '84' }))).toEqual([
    'error: Writes are rejected: there is free space, but the NOSPACE alarm is still active',
    'warning: The database on m3 is 85% full: writes are rejected at 100%',
  ]);
});

test('claims no quorum while a leader outlasts it', () => {
  expect(titles(snapshot([down(2), down(3)], { leader: '1' }))).toEqual(['error: m1 cannot reach a quorum']);
});

test('does not call the new learner of a fleet unreachable', () => {
  const withLearner = (lines: string[]): Snapshot => ({
    ...snapshot(lines),
    members: [...members, { ID: '4', name: 'm4', isLearner: true }],
  });
  expect(titles(withLearner(['quorate_fleet_seats 3']))).toEqual([]);
  expect(titles(withLearner([]))).toEqual(['warning: m4 is unreachable']);
});

test('names the unreachable members when quorum is lost', () => {
  const [finding, ...others] = findingsOf(snapshot([down(2), down(3)], { leader: '0' }));
  expect(others).toEqual([]);
  expect(finding).toMatchObject({ level: 'error', title: 'Writes are failing: the cluster has no leader' });
  expect(finding!.reason).toContain('A quorum is 2 of 3 voting members, but m1 can reach only itself');
  expect(finding!.reason).toContain('Unreachable: m2 and m3.');
});

test('warns when one member is unreachable', () => {
  expect(titles(snapshot([down(3)]))).toEqual(['warning: m3 is unreachable']);
});

test('computes quantiles from the observations between two scrapes', () => {
  const reading = (...counts: number[]): Metrics =>
    new Metrics(counts.map((count, i) => `h_bucket{le="${['0.1', '0.2', '+Inf'][i]}"} ${count}`).join('\n'));
  expect(quantile(0.5, reading(100, 110, 110), reading(100, 100, 100), 'h')).toBeCloseTo(0.15);
  expect(quantile(0.99, reading(0, 0, 5), reading(0, 0, 0), 'h')).toBe(0.2);
  expect(quantile(0.5, reading(5, 5, 5), reading(5, 5, 5), 'h')).toBeUndefined();
});

test('advises rebuilding the store of a corrupt member', () => {
  const [finding] = findingsOf(snapshot(['etcd_debugging_server_alarms{server_id="3",alarm_type="CORRUPT"} 1']));
  expect(finding!.title).toBe('Writes are rejected: the data on m3 differs from the other members');
  expect(finding!.steps.map(({ command }) => command)).toEqual([
    'kvctl endpoint hashkv --cluster -w table',
    '--rebuild-store=yes',
    'kvctl alarm disarm',
  ]);
});

test('counts read-only transactions as reads', () => {
  const later = snapshot([
    'grpc_server_started_total{grpc_service="etcdserverpb.KV",grpc_method="Txn"} 10',
    'etcd_server_request_duration_seconds_count{success="true",type="ReadonlyTxn"} 7',
  ]);
  expect(dataPointOf({ ...later, at: new Date(1_000) }, snapshot([]))).toMatchObject({ reads: 7, writes: 3 });
});
