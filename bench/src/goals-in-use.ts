/**
 * Goals for loads as users have them: values of some kilobytes, TLS, Kubernetes, a network between
 * members, etcd's own client, servers that have just started.
 */
import { baseOf } from './clients-report.ts';
import { type Figures, rowOf } from './figures.ts';
import { type Check, callersText, type Goal, goal, membersText, seconds, times } from './goal.ts';
import { median, type Row } from './report.ts';
import { summarizeRestarts } from './restarts-report.ts';

/** Least ratio of throughput by bytes of a value, on one member; on three it is {@link threeMembersLeast}. */
const largeValues = [
  [4_096, 2.5],
  [16_384, 2],
  [61_440, 2],
] as const;
const threeMembersLeast = 2;
/** Ratios up to this count as equal: figures vary by some percent from run to run. */
const same = 1.05;

/** Ratios are of kvd to etcd. */
export function goalsInUse(figures: Figures): Goal[] {
  return [
    goal(
      'put of 4, 16 and 60 KiB, 100 callers',
      '1 member: ≥ 2.5×, 2.0×, 2.0× throughput; 3 members: ≥ 2.0×',
      'npm run bench -- --operations put --values 4096,16384,61440 --callers 100',
      byValue(figures),
    ),
    goal(
      'Kubernetes: objects of 2 to 10 KiB created, updated and deleted, lists of 500, 200 watches',
      '≥ 2.5× throughput',
      'npm run bench -- --operations kubernetes --values 6144 --watchers 200 --callers 100',
      ratios(figures.kubernetes, 2.5),
    ),
    goal(
      'put and linearizable range over mutual TLS, 100 and 1,000 callers',
      '≥ 2.0× throughput',
      'npm run bench -- --tls --callers 100,1000',
      ratios(figures.tls, 2),
    ),
    goal(
      'put, 1 caller, 3 members with 0.5 ms between them; also with one follower slow or stalling',
      'p50 and p99 ≤ 1.0×; p99 with a slow follower ≤ 1.0× that with both quick',
      'npm run bench -- network',
      onNetwork(figures),
    ),
    goal(
      'put, range and mixed txn made by etcd’s Go client, 100 and 1,000 callers, servers just started',
      '≥ 2.0× throughput in the median, ≥ 1.5× each',
      'npm run bench -- --client go --cold --seconds 6 --callers 100,1000 --operations put,range,txn-mixed',
      byGoClient(figures),
    ),
    goal(
      'put and range in the first five seconds after a start, 100 callers',
      '≥ 1.0× throughput',
      'npm run bench -- --cold --seconds 5 --callers 100',
      ratios(figures.cold, 1),
    ),
    goal(
      'put and get from a Node.js process, with this project’s client beside the npm client etcd3, on the same kvd',
      '100 callers: ≥ 5.0× throughput; 1 caller: ≤ 0.5× time',
      'npm run bench -- clients',
      byNodeClients(figures),
    ),
    goal(
      'a member of three is killed and started again, while puts go on',
      'healthy within 0.5 s; longest time without an acknowledged write ≤ 1.0×',
      'npm run bench -- restarts',
      afterKills(figures),
    ),
  ];
}

function byValue(figures: Figures): Check[] {
  return [1, 3].flatMap((members) =>
    largeValues.flatMap(([valueBytes, least]) => {
      const ratio = rowOf(figures, { members, operation: 'put', callers: 100, valueBytes })?.throughputRatio;
      if (ratio === undefined) return [];
      const text = `${membersText(members)}, ${valueBytes / 1_024} KiB: ${times(ratio)}`;
      return [{ text, isMet: ratio >= (members === 1 ? least : threeMembersLeast) }];
    }),
  );
}

function ratios(rows: readonly Row[] = [], least: number): Check[] {
  return rows.flatMap(({ members, operation, callers, throughputRatio }) => {
    if (throughputRatio === undefined) return [];
    const load = `${membersText(members)}, ${operation}, ${callersText(callers)}`;
    return [{ text: `${load}: ${times(throughputRatio)}`, isMet: throughputRatio >= least }];
  });
}

function byGoClient({ goClient }: Figures): Check[] {
  const each = ratios(goClient, 1.5);
  if (each.length === 0) return [];
  const middle = median(goClient!.flatMap(({ throughputRatio }) => throughputRatio ?? []));
  return [{ text: `median ${times(middle)}`, isMet: middle >= 2 }, ...each];
}

function byNodeClients({ clients = [] }: Figures): Check[] {
  return clients
    .filter(({ client }) => client === 'quorate')
    .map((row) => {
      const base = baseOf(clients, row);
      const load = `${row.operation}, ${callersText(row.callers)}`;
      if (row.callers > 1) {
        const rate = row.perSecond / base.perSecond;
        return { text: `${load}: ${times(rate)}`, isMet: rate >= 5 };
      }
      const time = row.p50Ms / base.p50Ms;
      return { text: `${load}: ${times(time)} time`, isMet: time <= 0.5 };
    });
}

function afterKills({ restarts = [] }: Figures): Check[] {
  const [etcd, kvd] = [summarizeRestarts(restarts, 'etcd'), summarizeRestarts(restarts, 'kvd')];
  if (etcd === undefined || kvd === undefined) return [];
  const gaps = `${seconds(kvd.longestGapMs)} without a write, etcd ${seconds(etcd.longestGapMs)}`;
  return [
    { text: `healthy after ${seconds(kvd.healthyMs)}`, isMet: kvd.healthyMs <= 500 },
    { text: gaps, isMet: kvd.longestGapMs <= etcd.longestGapMs },
  ];
}

function onNetwork({ network = [] }: Figures): Check[] {
  const usualMs = network[0]?.figures.kvd?.p99Ms;
  return network.flatMap(({ name, figures: { etcd, kvd } }, i) => {
    if (etcd === undefined || kvd === undefined) return [];
    const [p50, p99] = [kvd.p50Ms / etcd.p50Ms, kvd.p99Ms / etcd.p99Ms];
    const check = { text: `${name}: p50 ${times(p50)}, p99 ${times(p99)}`, isMet: p50 <= same && p99 <= same };
    if (i === 0) return [check];
    const ofUsual = kvd.p99Ms / usualMs!;
    return [check, { text: `${times(ofUsual)} of that with both quick`, isMet: ofUsual <= same }];
  });
}
