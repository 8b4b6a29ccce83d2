/**
 * Tests deploy/alerts.yml: its metrics exist and its runbook links resolve. If promtool is
 * installed, each rule must fire for its failure scenario and stay silent for a healthy cluster.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { parse, stringify } from 'yaml';
import { headingsOf } from '../support/code-base/markdown.ts';
import { unknownMetrics } from '../support/code-base/metrics-reference.ts';
import { root } from '../support/root.ts';

interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly annotations: { readonly summary: string; readonly runbook: string };
}

const alertsFile = join(root, 'deploy', 'alerts.yml');
const { groups } = parse(readFileSync(alertsFile, 'utf8')) as { readonly groups: readonly { rules: Rule[] }[] };
const rules = groups.flatMap((group) => group.rules);

test('alerts use only metrics that the reference or the monitoring page documents', () => {
  const page = readFileSync(join(root, 'docs', 'monitoring.md'), 'utf8');
  const others = unknownMetrics(rules.map(({ expr }) => expr));
  expect(others.filter((name) => !page.includes(`| \`${name}\` |`))).toEqual([]);
});

test('standby alerts use only metrics that the standby page documents', () => {
  const page = readFileSync(join(root, 'examples', 'standby', 'README.md'), 'utf8');
  const used = rules.flatMap(({ expr }) => expr.match(/\bstandby_\w+/g) ?? []);
  expect(used.length).toBeGreaterThan(0);
  expect(used.filter((name) => !page.includes(`| \`${name}\` |`))).toEqual([]);
});

test('each runbook link points to an existing heading', () => {
  const lost = rules.filter(({ annotations }) => {
    const [page, heading] = annotations.runbook.split('#');
    return !headingsOf(readFileSync(join(root, page!), 'utf8')).has(heading!);
  });
  expect(lost).toEqual([]);
});

/** The series of a healthy member, with one sample per minute for an hour. */
const healthy: Readonly<Record<string, string>> = {
  up: '1x60',
  etcd_server_has_leader: '1x60',
  'etcd_debugging_server_alarms{alarm_type="NOSPACE"}': '0x60',
  'etcd_debugging_server_alarms{alarm_type="CORRUPT"}': '0x60',
  quorate_quota_pressure: '0x60',
  quorate_disk_free_bytes: '500x60',
  quorate_disk_size_bytes: '1000x60',
  quorate_files_deleted: '0x60',
  'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.064"}': '0+100x60',
  'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.256"}': '0+100x60',
  'etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"}': '0+100x60',
  etcd_server_leader_changes_seen_total: '1x60',
  etcd_server_proposals_applied_total: '100+9000x60',
  'etcd_network_active_peers{Remote="b"}': '1x60',
  'etcd_network_known_peers{Remote="b"}': '1x60',
  'quorate_peer_clock_ahead_seconds{To="b"}': '-0.1x60',
  quorate_certificate_expiration_timestamp_seconds: '9000000x60',
  nodejs_heap_size_used_bytes: '500x60',
  quorate_heap_limit_bytes: '1000x60',
  'quorate_event_loop_delay_seconds_bucket{le="0.064"}': '0+100x60',
  'quorate_event_loop_delay_seconds_bucket{le="0.256"}': '0+100x60',
  'quorate_event_loop_delay_seconds_bucket{le="+Inf"}': '0+100x60',
  etcd_debugging_mvcc_watcher_total: '500x60',
  quorate_leases: '500x60',
  // A handover interrupts the tolerance for a few minutes.
  quorate_fleet_can_lose_zone: '1x44 0x15',
  quorate_fleet_zones: '3x60',
  quorate_fleet_set_aside: '0x60',
  quorate_fleet_diverged: '0x60',
  quorate_fleet_second_cluster: '0x60',
  quorate_diverged_members_total: '0x60',
  // One queue grows without delaying its jobs, and the other works off an old backlog.
  'quorate_queue_jobs{queue="mails",state="ready"}': '0+10x60',
  'quorate_queue_jobs{queue="mails",state="delayed"}': '5x60',
  'quorate_queue_oldest_waiting_seconds{queue="mails"}': '20x60',
  'quorate_queue_jobs{queue="imports",state="ready"}': '9000-100x60',
  'quorate_queue_oldest_waiting_seconds{queue="imports"}': '600+60x60',
  'quorate_schedule_failed_runs{schedule="report"}': '0x60',
  'quorate_schedule_waiting_seconds{schedule="report"}': '1x60',
  'standby_free_roles{group="web"}': '0x60',
  'standby_active{group="web"}': '1x60',
  'standby_members{group="web",condition="standby"}': '1x60',
  'standby_members{group="web",condition="failing"}': '0x60',
  'standby_members{group="web",condition="unavailable"}': '0x60',
};

/** For each alert, the series that differ on one of two members in its failure scenario. */
const failures: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  KvdMemberDown: { up: '1x10 0x50', quorate_heap_limit_bytes: '1000x10' },
  KvdNoLeader: { etcd_server_has_leader: '0x60' },
  KvdNoSpace: { 'etcd_debugging_server_alarms{alarm_type="NOSPACE"}': '1x60' },
  KvdCorrupt: { 'etcd_debugging_server_alarms{alarm_type="CORRUPT"}': '1x60' },
  KvdQuotaNearlyUsed: { quorate_quota_pressure: '2x60' },
  KvdDiskNearlyFull: { quorate_disk_free_bytes: '99x60' },
  KvdFilesDeleted: { quorate_files_deleted: '1x60' },
  KvdDiskSlow: { 'etcd_disk_wal_fsync_duration_seconds_bucket{le="0.064"}': '0+90x60' },
  KvdLeaderChanges: { etcd_server_leader_changes_seen_total: '1+1x60' },
  KvdMemberLags: { etcd_server_proposals_applied_total: '100+8000x60' },
  KvdMembersDisconnected: { 'etcd_network_active_peers{Remote="b"}': '0x60' },
  KvdClocksDiffer: { 'quorate_peer_clock_ahead_seconds{To="b"}': '-3600x60' },
  KvdCertificateEnds: { quorate_certificate_expiration_timestamp_seconds: '600000x60' },
  KvdMemoryNearlyFull: { nodejs_heap_size_used_bytes: '900x60' },
  KvdOverloaded: { 'quorate_event_loop_delay_seconds_bucket{le="0.064"}': '0+90x60' },
  KvdManyWatchesOrLeases: { quorate_leases: '5001x60' },
  FleetCannotLoseVoter: { quorate_fleet_can_lose_voter: '0x60', quorate_fleet_seats: '3x60' },
  FleetCannotLoseZone: { quorate_fleet_can_lose_zone: '0x60' },
  FleetDataSetAside: { quorate_fleet_set_aside: '1x60' },
  FleetReplicaDiverged: { quorate_fleet_diverged: '1x60' },
  FleetSecondCluster: { quorate_fleet_second_cluster: '1x60' },
  KvdMemberDiverged: { quorate_diverged_members_total: '0+1x60' },
  QueueBacklogGrowing: { 'quorate_queue_oldest_waiting_seconds{queue="mails"}': '0+30x60' },
  ScheduleFailing: { 'quorate_schedule_failed_runs{schedule="report"}': '1x60' },
  StandbyRoleFree: { 'standby_free_roles{group="web"}': '1x60' },
  StandbyNoActiveHost: { 'standby_active{group="cut-off"}': '0x60', 'standby_free_roles{group="cut-off"}': '0x60' },
  StandbyHostBlocked: { 'standby_members{group="web",condition="blocked"}': '1x60' },
  StandbyMemberFails: { 'standby_members{group="web",condition="unavailable"}': '1x60' },
  StandbyNoSpare: { 'standby_members{group="alone",condition="standby"}': '0x60' },
  StandbyMachineSilent: { 'standby_active{group="web"}': '1x10' },
};

/** Adds the job and instance labels to `name` or `name{labels}`, as Prometheus does. */
function seriesOf(name: string, instance: string): string {
  const [metric, labels = ''] = name.replace('}', '').split('{');
  return `${metric}{${[`job="kvd",instance="${instance}"`, labels].filter(Boolean).join()}}`;
}

function inputOf(instance: string, series: Readonly<Record<string, string>>): object[] {
  return Object.entries(series).map(([name, values]) => ({ series: seriesOf(name, instance), values }));
}

/** Builds a promtool test that checks which alerts are firing after 50 minutes. */
function firing(failure: Readonly<Record<string, string>>, expected: readonly string[]): object {
  return {
    interval: '1m',
    input_series: [...inputOf('a', { ...healthy, ...failure }), ...inputOf('b', healthy)],
    promql_expr_test: [
      {
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
        eval_time: '50m',
        exp_samples: expected.map((alertname) => ({ labels: `{alertname="${alertname}"}`, value: 1 })),
      },
    ],
  };
}

test('each failure scenario fires exactly its own alert', needs('promtool'), () => {
  const directory = mkdtempSync(join(tmpdir(), 'kvd-alerts-'));
  try {
    const file = join(directory, 'tests.yml');
    const tests = [firing({}, []), ...Object.entries(failures).map(([alert, series]) => firing(series, [alert]))];
    tests.push(firing({ 'quorate_schedule_waiting_seconds{schedule="report"}': '0+60x60' }, ['ScheduleFailing']));
    tests.push(firing({ quorate_fleet_can_lose_voter: '1x44 0x15', quorate_fleet_seats: '3x60' }, []));
    tests.push(firing({ quorate_fleet_can_lose_voter: '0x60', quorate_fleet_seats: '1x60' }, []));
    // A rolling restart can move the leadership three times, which increase() extrapolates to more.
    tests.push(firing({ etcd_server_leader_changes_seen_total: '_x40 1 2 3 4x15' }, []));
    tests.push(firing({ etcd_server_leader_changes_seen_total: '1x40 2 3 4 5x15' }, ['KvdLeaderChanges']));
    writeFileSync(file, stringify({ rule_files: [alertsFile], evaluation_interval: '1m', tests }));
    const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' });
    expect({ status, output: stdout + stderr }).toMatchObject({ status: 0 });
  } finally {
    rmSync(directory, { recursive: true });
  }
  expect(Object.keys(failures)).toEqual(rules.map(({ alert }) => alert));
});
