/**
 * Runs standby groups on simulated hosts, with the production members, runners and guards. Safety
 * is checked at all times. Once the cluster has recovered from its faults, the hosts' faults and
 * the operator continue, and every decision is also checked against the manual's rules and times.
 */
import { services, type TxnRequest } from '@quorate/proto';
import { appFaults } from '../../apps/app-faults.ts';
import { describeMessageFaults, drawMessageFaults, noMessageFaults } from '../../apps/message-faults.ts';
import type { SimApp } from '../../apps/sim-app.ts';
import { appsOf } from '../../apps/sim-apps.ts';
import { getOrInsert } from '../../cluster/maps.ts';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import { operatorActions } from '../../faults/operator-actions.ts';
import type { Workload, WorkloadContext, WorkloadType } from '../workload.ts';
import { checkIdle } from './checks/admin-checks.ts';
import { PolicyChecks, type Reason } from './checks/policy-checks.ts';
import { failoverDelayMax } from './checks/stored-group.ts';
import { HostFaults } from './host-faults.ts';
import { drawMember, drawPlan } from './layout.ts';
import { LibraryNode } from './library-node.ts';
import type { MemberNode } from './member-node.ts';
import { Operator } from './operator.ts';
import { Host } from './os/host.ts';
import { RunnerNode } from './runner-node.ts';
import { type RarePath, Site } from './site.ts';

export const standbyWorkload: WorkloadType = {
  name: 'standby',
  testsClient: true,
  // Failover is safe only while clock rates differ by less than the guard's margin of 10%.
  excludes: ['clock-drift'],
  sizes: [1, 1, 1, 1, 1, 1, 1, 3],
  faultsMsMin: 14_000,
  needsFullBudget: true,
  // The members' background work costs CPU time, and other workloads cover it.
  settings: () => ({
    snapshotCount: 10_000,
    indexFileVersionsMin: 10_000,
    walSegmentBytes: 262_144,
    backendBatchLimit: 1_000,
    backendBatchIntervalMs: 2_000,
    corruptCheckMs: 0,
    compactHashCheck: false,
    scrubIntervalMs: 600_000,
  }),
  faults: [...appFaults, ...operatorActions.filter(({ name }) => name === 'compact')],
  start: (context) => new StandbyWorkload(context),
};

/** How long the hosts' faults continue once the cluster is healthy. */
const calmMs = 28_000;
/** Longer than the TTL of a heartbeat. */
const idleMs = 100_000;
const pollMs = 100;

const releasePaths: Partial<Record<Reason, RarePath>> = {
  switch: 'a role moves by switchover',
  drain: 'a role moves by drain',
  failback: 'a role fails back',
  spare: 'a spare steps down',
  placement: 'a role moves for a placement rule',
  failure: 'a role moves after a program failure',
};

const { txn } = services.kv.methods;
/** Number of recent transactions that are kept for each group. */
const keptTxnsMax = 12;

class StandbyWorkload implements Workload {
  readonly #site: Site;
  readonly #hosts: Host[];
  readonly #nodes: MemberNode[] = [];
  readonly #operatorApp: SimApp;
  readonly #messageFaults: SimApp['messageFaults'];
  #faults: HostFaults | undefined;
  #operator: Operator | undefined;

  constructor(context: WorkloadContext) {
    const { random, scheduler, cluster, trace } = context;
    const site = new Site(context);
    this.#site = site;
    const names = ['a', 'b', 'c'];
    const hasWatchdog = chance(random, 40);
    // A watchdog resets its host at the deadline itself, which leaves no margin for drift.
    const drawRate = (): number => (hasWatchdog ? 1 : 1 + pick(random, [-0.01, 0, 0.01]));
    this.#hosts = names.map((name) => new Host(name, scheduler, cluster.fork(`host ${name}`), drawRate()));
    for (const name of ['db', 'web', 'cron'].slice(0, pick(random, [2, 2, 3]))) {
      const members = names.map((host) => drawMember(random, host, names));
      site.addGroup(name, members);
      trace.addFault(
        `the group ${name} has the members ${JSON.stringify(members).replace(/"address":"[^"]*",|"/g, '')}`,
      );
    }
    this.#messageFaults = chance(random, 70) ? drawMessageFaults(random) : noMessageFaults;
    trace.addFault(`of the messages of standby, ${describeMessageFaults(this.#messageFaults)}`);
    this.#operatorApp = appsOf(cluster).add({
      name: 'operator',
      isReliable: true,
      main: async ({ db }) => {
        const operator = new Operator(site, db);
        await Promise.all(
          [...site.groups.values()].map(async (group) => {
            while (!(await operator.configure(group))) await scheduler.sleep(pollMs);
          }),
        );
        this.#operator = operator;
        this.#startMembers(hasWatchdog);
        await new Promise(() => {});
      },
    });
  }

  healed(): void {
    this.#site.phase = 'recovery';
    for (const { app } of this.#nodes) app.heal();
    this.#operatorApp.heal();
  }

  /** Nothing is required until all members of the cluster are healthy. */
  async probe(): Promise<void> {
    const site = this.#site;
    const { cluster, scheduler, trace } = site.context;
    await cluster.waitFor(() => {
      if (this.#operator === undefined) return 'standby: the groups to be configured';
      const absent = this.#nodes.find(
        ({ hasJoined, app, host }) => !hasJoined || Math.max(app.pausedUntilMs, host.pausedUntilMs) > site.nowMs,
      );
      return absent && `standby: ${absent.name} to join its group`;
    });
    trace.addFault('the cluster stays healthy from now on');
    for (const node of this.#nodes) node.disturb(0);
    site.phase = 'calm';
    for (const group of site.groups.values()) {
      const nodes = new Map(this.#nodes.filter((node) => node.group === group).map((node) => [node.host.name, node]));
      const { stored, safety, fail } = group;
      const onRelease = (reasons: ReadonlySet<Reason>): void => {
        site.context.tally('standby releases checked');
        for (const path of [...reasons].flatMap((reason) => releasePaths[reason] ?? [])) site.reached(path);
      };
      group.policy = new PolicyChecks(
        { groups: site.stored, group: stored, safety, healthOf: (name) => nodes.get(name)!, fail, onRelease },
        site.nowMs,
      );
    }
    site.faultsEndMs = site.nowMs + calmMs;
    await scheduler.sleep(calmMs);
    // Faults suspend the time limits, so the holders also change their leases undisturbed.
    for (const delay of [failoverDelayMax, 2])
      await Promise.all([this.#operator!.setDelays(delay), scheduler.sleep(2_500)]);
    for (const group of site.groups.values()) group.policy = undefined;
    if (cluster.members.length === 1 && chance(site.random, 60)) await this.#idle();
    site.phase = 'over';
    for (const host of this.#hosts) this.#faults!.reset(host);
    this.#operatorApp.crash();
    await this.#revokeLeases();
  }

  /** Otherwise they would expire during the final comparison of the members. */
  async #revokeLeases(): Promise<void> {
    const { cluster, scheduler } = this.#site.context;
    const { leaseLeases, leaseRevoke } = services.lease.methods;
    const leader = await cluster.converge();
    await scheduler.sleep(pollMs);
    const { leases } = await cluster.retry('the list of leases', () => cluster.requests.send(leader, leaseLeases, {}));
    await Promise.all(leases.map(({ id }) => cluster.requests.send(leader, leaseRevoke, { id })));
  }

  /** Lets the timers run that are longer than the other phases. */
  async #idle(): Promise<void> {
    const site = this.#site;
    const startMs = site.nowMs;
    site.phase = 'idle';
    await this.#operator!.setDelays(60); // Rare renewals save CPU time.
    if (chance(site.random, 60)) this.#revokeHeartbeats();
    await site.context.scheduler.sleep(idleMs);
    // An earlier fault can still end a process, whose long lease then blocks its name.
    if (this.#nodes.some(({ diedMs }) => diedMs > startMs)) return;
    for (const { stored, fail } of site.groups.values()) fail(checkIdle(stored, startMs + 30_000));
  }

  /** An etcd leader can revoke any lease early. The next heartbeat must restore the key. */
  #revokeHeartbeats(): void {
    const site = this.#site;
    const { cluster, trace } = site.context;
    const { truth, requests, members } = cluster;
    for (const { group, host, name } of this.#nodes) {
      const record = truth.recordAt(`standby/${group.stored.name}/can-write/${host.name}`, truth.lastRevision);
      if (record === undefined || chance(site.random, 50)) continue;
      trace.addFault(`the heartbeat of ${name} is revoked`);
      site.reached('a heartbeat is revoked');
      void requests.send(members[0]!, services.lease.methods.leaseRevoke, { id: record.lease });
    }
  }

  #startMembers(hasWatchdog: boolean): void {
    const site = this.#site;
    const { random } = site;
    const { scheduler, trace, cluster } = site.context;
    for (const [index, group] of [...site.groups.values()].entries()) {
      const plan = drawPlan(random, hasWatchdog && index === 0);
      trace.addFault(`${group.stored.name} has the plan ${JSON.stringify(plan).replace(/"command":\[.*?\],|"/g, '')}`);
      for (const host of this.#hosts) {
        const isLibrary = chance(random, index === 0 ? 10 : 40);
        this.#nodes.push(isLibrary ? new LibraryNode(site, group, host) : new RunnerNode(site, group, host, plan));
      }
    }
    if (site.phase === 'faults')
      for (const app of [this.#operatorApp, ...this.#nodes.map((node) => node.app)])
        app.messageFaults = this.#messageFaults;
    const faults = new HostFaults(site, this.#nodes);
    this.#faults = faults;
    for (const host of this.#hosts) host.watchdog.onReset = () => this.#resetByWatchdog(host);
    repeatWritesLate(site, this.#nodes);
    const strikePercent = pick(random, [3, 8, 15]);
    site.onTransition = (group, host) => {
      if (!chance(random, site.phase === 'faults' ? strikePercent : strikePercent / 3)) return;
      const node = this.#nodes.find(({ name }) => name === `${host}.${group}`)!;
      scheduler.after(pick(random, [0, logUniform(random, 1, 100)]), () => faults.inject(node));
    };
    this.#every(
      () => (site.phase === 'idle' ? 20 * pollMs : pollMs),
      () => this.#poll(),
    );
    this.#every(
      () => 1 + random.below(site.phase === 'faults' ? 2_000 : 5_000),
      () => faults.inject(this.#pickNode()),
    );
    this.#every(
      () => 1 + random.below(3_500),
      () => this.#breakProgram(),
    );
    this.#every(
      () => 1 + random.below(1_000),
      () => site.hasFaults && cluster.spawn(this.#operator!.act()),
    );
    scheduler.after(1_000, () => {
      for (const group of site.groups.values()) cluster.spawn(this.#operator!.place(group));
    });
  }

  /** Prefers the active members. */
  #pickNode(): MemberNode {
    const active = this.#nodes.filter(({ group, host }) => group.stored.termOf(host.name) !== undefined);
    const { random } = this.#site;
    return pick(random, active.length > 0 && chance(random, 70) ? active : this.#nodes);
  }

  #breakProgram(): void {
    if (this.#site.hasFaults) this.#site.context.trace.addFault(this.#pickNode().breakProgram());
  }

  #resetByWatchdog(host: Host): void {
    const site = this.#site;
    const node = this.#nodes.find((one) => one.host === host)!;
    if (node.healthySinceMs !== undefined && node.diedMs < site.nowMs - 6_000)
      node.group.fail(`the watchdog resets ${host.name} without a fault`);
    site.context.trace.addFault(`the watchdog resets ${host.name}`);
    site.reached('a watchdog resets a host');
    this.#faults!.reset(host);
  }

  #poll(): void {
    const site = this.#site;
    site.check();
    for (const node of this.#nodes) node.poll();
    if ([...site.stored.values()].some(({ holders }) => holders.some(({ phase }) => phase === 'stopping')))
      site.reached('a target waits for a colocated group');
  }

  #every(delayMs: () => number, action: () => void): void {
    this.#site.context.scheduler.after(delayMs(), () => {
      if (this.#site.phase === 'over') return;
      action();
      this.#every(delayMs, action);
    });
  }
}

/**
 * Applies transactions of the members a second time, at a later step of their group. A member retries
 * after a timeout, so to the cluster this looks like a first attempt that was delayed.
 *
 * The policy checks allow no delays, so this ends with the faults.
 */
function repeatWritesLate(site: Site, nodes: readonly MemberNode[]): void {
  const { cluster, scheduler, trace } = site.context;
  const percent = pick(site.random, [0, 10, 30]);
  const recentByGroup = new Map<string, { readonly name: string; readonly request: TxnRequest }[]>();
  for (const { app, group, name } of nodes) {
    const recent = getOrInsert(recentByGroup, group.stored.name, () => []);
    app.onRequest = (path, request) => {
      if (path === txn.path && recent.push({ name, request: request as TxnRequest }) > keptTxnsMax) recent.shift();
    };
  }
  site.onRoleChange = (group) => {
    const recent = recentByGroup.get(group)!;
    for (const sent of [...recent]) {
      if (site.phase !== 'faults' || !chance(site.random, percent)) continue;
      const { name, request } = sent;
      // A late write can change a role, so repeating it would start a chain reaction.
      recent.splice(recent.indexOf(sent), 1);
      scheduler.after(logUniform(site.random, 1, 300) - 1, () => {
        const leader = cluster.leader();
        if (leader === undefined || site.phase !== 'faults') return;
        trace.add(`an earlier transaction of ${name} arrives late`);
        site.reached('a transaction arrives late');
        void cluster.requests.send(leader, txn, request);
      });
    }
  };
}
