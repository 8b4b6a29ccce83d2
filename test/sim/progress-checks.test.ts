/**
 * Stalls each step that the simulator waits for, and requires the run to name that step. Also feeds
 * wrong results to the checks of local reads and of client calls.
 */
import {
  CompactedError,
  Election,
  Kv,
  KvError,
  Lease,
  LiveMap,
  type MapChange,
  Namespace,
  StoreReplacedError,
  Values,
  type Watcher,
  type WatchUpdate,
} from '@quorate/client';
import { Startup } from '@quorate/formation';
import { KeyValue, RangeResponse, ResponseHeader, services } from '@quorate/proto';
import type { Quorate } from '@quorate/quorate/internal';
import { Queue } from '@quorate/recipes/queue';
import { DirectReader, type Member } from '@quorate/server';
import { appsOf, SimCluster, type SimMember } from '@quorate/sim';
import { StandbyAdmin, StandbyGroup } from '@quorate/standby';
import { afterEach, describe, expect, type MockInstance, test, vi } from 'vitest';
import { at, type Case, errors, override, responses, type Tamper, unsent, violationOf } from './tampering.ts';

const { put, range, txn } = services.kv.methods;
const { leaseGrant, leaseKeepAlive, leaseLeases, leaseTimeToLive } = services.lease.methods;
const { memberAdd, memberList, memberPromote, memberRemove } = services.cluster.methods;
const { alarm, defragment, moveLeader } = services.maintenance.methods;
const healed = /^all faults end/;
const restarted = /and restarts/;
/** Replaces the limit of every wait, because a stalled cluster still uses CPU time. */
const limitMs = 10_000;

const clusterCases: Case[] = [
  [/a read on m1 kept failing/, errors(range, 'timeout')],
  [/waiting for m\d to step down/, responses(range, (_, __, cluster) => claimLeadership(cluster)), 3],
  [/waiting for all members to converge/, at(restarted, stallStartups)],
  [/waiting for convergence/, crashAfterConvergence],
  [/waiting for m1 to commit its store/, whilePolling(reportStagedWrites)],
  [/a defragmentation kept failing/, errors(defragment, 'timeout')],
  [/a leadership transfer kept failing/, errors(moveLeader, 'timeout')],
  [/waiting for m1 to refuse to start/, at(/is corrupt$/, stallStartups)],
];

const workloadCases: Record<string, Case[]> = {
  auth: [[/waiting for users to be served/, errors(services.auth.methods.authEnable, 'timeout')]],
  discovery: [
    [/waiting for all hosts to be voters/, whilePolling(listLearnersOnly), 3],
    [/waiting for the old disk to be rejected/, at(/^the old disk/, stallStartups), 3],
    [/waiting for an empty cluster to bootstrap/, at(/without their volumes/, stallStartups), 3],
  ],
  leases: [
    [/waiting for a leader/, at(/while a lease is running/, crashAll), 3],
    [/waiting for lease \d+ to expire/, unanswered(leaseGrant.path)],
  ],
  'long-leases': [
    [/a renewal kept failing/, errors(leaseKeepAlive, 'timeout')],
    [/a lease query kept failing/, at(/after a long lease was renewed/, errors(leaseTimeToLive, 'timeout'))],
  ],
  'local-reads': [
    [/waiting for a local read on m1/, delayReads],
    [/stale read: m1 returned revision 0 /, streamedRanges(({ header }) => override(header!, 'revision', 0))],
    [/stale read: m1 returned local\/\d of revision none/, streamedRanges(({ kvs }) => kvs.pop())],
    [/m1 read locally without the committed entry/, afterRanges((member) => override(member, 'appliedIndex', 1e9))],
    [
      /m1 read locally with outdated permissions/,
      afterRanges(({ state }) => vi.spyOn(state.auth, 'revision', 'get').mockReturnValueOnce(0)),
    ],
    [
      /m1 read locally without the attribute/,
      afterRanges(({ state }) => vi.spyOn(state.members, 'hasLocalReads').mockReturnValueOnce(false)),
      3,
    ],
    [
      /waiting for a local read on m1, and a direct read/,
      () => vi.spyOn(DirectReader.prototype, 'read').mockReturnValue(undefined),
    ],
    [/stale read: m1 returned a corrupt value/, corruptDirectReads],
  ],
  membership: [
    [/waiting for a leader/, (cluster) => override(cluster, 'leader', () => undefined)],
    [/waiting for this change: n1 is added/, unsent(memberAdd.path)],
    [/waiting for this change: n\d is promoted/, unsent(memberPromote.path)],
    [/waiting for this change: n1 joins/, newHosts((host) => override(host, 'start', () => {}))],
    [/waiting for this change: \w+ is removed/, unsent(memberRemove.path)],
    [/waiting for this change: \w+ has exited/, everyHost((host) => override(host, 'startError', undefined))],
    [/waiting for \w+ to exit/, at(restarted, stallRemovedMembers)],
    [/the member list kept failing/, at(restarted, errors(memberList, 'timeout'))],
  ],
  'client-calm': [[/waiting for a leader/, stallStartups]],
  'client-full-store': [
    [/waiting for small to start/, stallStartups],
    [
      /waiting for client-full-store: its jobs to complete/,
      () => vi.spyOn(Queue.prototype, 'add').mockImplementation(never),
    ],
    [/changing an alarm of small failed/, errors(alarm, 'timeout')],
  ],
  'client-restores': [
    [/a write to replaceable failed/, errors(txn, 'timeout')],
    [/waiting for client-restores: its clients to catch up/, unanswered(txn.path)],
  ],
  'client-calls': [
    [/ttl\/\S+ has no lease/, ignoreTtls],
    [
      /ends before its TTL/,
      () => vi.spyOn(Lease.prototype, 'timeToLive').mockResolvedValue({ grantedTTL: 1 } as never),
    ],
  ],
  'exactly-once': [
    [
      /a retry for lease \d+ failed/,
      () => vi.spyOn(Lease.prototype, 'grant').mockRejectedValue(new KvError('leaseExist')),
    ],
  ],
  'client-queue': [[/waiting for \S*worker\/leaked/, leakWorkerKey]],
  'client-elections': [
    [/stopped observing/, () => vi.spyOn(Election.prototype, 'observe').mockImplementation(async function* () {})],
    [/without being the leader/, () => vi.spyOn(Election.prototype, 'proclaim').mockResolvedValue()],
    [
      /leads, while \S+ does/,
      () => vi.spyOn(Election.prototype, 'leader').mockResolvedValue(KeyValue.create({ createRevision: 1e9 })),
    ],
    [
      /observer\S+ to observe a new leader/,
      () => vi.spyOn(Election.prototype, 'observe').mockImplementation(silentStream),
    ],
  ],
  'client-values': [
    [/although its condition held/, () => vi.spyOn(Values.prototype, 'create').mockResolvedValue(false)],
    [/the conditional delete of \S+ returned true/, () => vi.spyOn(Values.prototype, 'delete').mockResolvedValue(true)],
    [/which was no state during the call/, () => vi.spyOn(Values.prototype, 'getMany').mockResolvedValue(['stale'])],
    [
      /a stream ended without a header/,
      () => vi.spyOn(Kv.prototype, 'getStream').mockImplementation(async function* () {}),
    ],
    [
      /a stream returned/,
      () =>
        vi.spyOn(Kv.prototype, 'getStream').mockImplementation(async function* () {
          yield RangeResponse.create({ header: { revision: 1 } as never, kvs: [KeyValue.create()] }) as never;
        }),
    ],
    [
      /the watch of \S+ to deliver revision/,
      () => vi.spyOn(Values.prototype, 'watch').mockImplementation(silentStream),
    ],
  ],
  'client-watches': [
    [/the map of \S+ to update/, whilePolling(() => vi.spyOn(LiveMap.prototype, 'get').mockReturnValue('stale'))],
    [/ended without an error/, watchUpdates(async function* () {})],
    [/was told that StoreReplacedError/, failWatches(new StoreReplacedError(ResponseHeader.create(), 1))],
    [/failed for a compaction before revision/, failWatches(new CompactedError(0))],
    [/got a wrong previous value/, watchUpdates(withWrongPreviousValues)],
    [/missed a change of/, mapChanges((change) => [{ ...change, previous: 'wrong' }])],
    [
      /went backward in the map/,
      mapChanges((change) => [change, { ...change, value: change.previous, previous: change.value } as never]),
    ],
    [/a watch of \S+ to be created/, watchers((watcher) => override(watcher, 'created', never()))],
    [/a watch of \S+ to deliver revision/, watchers((watcher) => Object.assign(watcher, silentStream()))],
  ],
  'client-job-admin': [
    [
      /client-job-admin: job \w+ to complete/,
      () => vi.spyOn(Queue.prototype, 'work').mockReturnValue(undefined as never),
    ],
  ],
  deployer: [[/waiting for \w+ to become ready/, stallStartups, 3]],
  embedded: [
    [
      /waiting for \S+ to open/,
      at(
        healed,
        handles((_, app) => override(app, 'handle', undefined)),
      ),
    ],
    [/waiting for \S+ to close/, at(healed, handles(stallClose))],
    [/waiting for calls through \S+ to succeed/, handles((db) => override(db.kv, 'put', never))],
    [/waiting for db.leader of \S+ to be/, handles((db) => override(db, 'leader', 0n))],
    [/waiting for db.memberId of \S+ to be/, handles((db) => override(db, 'memberId', 0n))],
    [/waiting for db.clusterId of \S+ to be/, handles((db) => override(db, 'clusterId', 0n))],
    [/waiting for db.isLeader of \S+ to be/, handles((db) => override(db, 'isLeader', false))],
    [/waiting for db.isOwner of \S+ to be/, handles((db) => override(db, 'isOwner', false))],
  ],
  fleet: [
    [
      /waiting for exactly 3 voters and no learner/,
      at(
        healed,
        everyHost((host) => override(host, 'serving', undefined)),
      ),
      3,
    ],
    [/waiting for \w+ to leave/, handles((db) => override(db, 'leave', never)), 3],
    [
      /waiting for \w+ to become a voter or a client/,
      at(
        healed,
        handles((_, app) => override(app, 'handle', undefined)),
      ),
      3,
    ],
    [
      /reports the fleet's status/,
      handles((db) => override(db.cluster, 'fleetStatus', () => Promise.resolve({} as never))),
      3,
    ],
  ],
  standby: [
    [/the list of leases kept failing/, failLeaseLists],
    [
      /waiting for standby: the groups to be configured/,
      () => vi.spyOn(StandbyAdmin.prototype, 'set').mockImplementation(never),
    ],
    [
      /waiting for standby: \S+ to join its group/,
      () => vi.spyOn(StandbyGroup.prototype, 'run').mockImplementation(never),
    ],
  ],
};

afterEach(() => vi.restoreAllMocks());

test.for(clusterCases)('reports %s', (one) => expectViolation(one));

describe.each(Object.entries(workloadCases))('%s', (workload, cases) => {
  test.for(cases)('reports %s', (one) => expectViolation(one, workload));
});

test('reports a simulation that does not finish', async () => {
  const cluster = new SimCluster({ seed: 1, size: 1, config: {} });
  await expect(cluster.simulate(never)).rejects.toThrow('the simulation did not finish');
});

async function expectViolation([expected, tamper, size = 1]: Case, workload?: string): Promise<void> {
  const withShortWaits: Tamper = (cluster) => {
    // The previous seed's mocks must not affect this one's startup.
    vi.restoreAllMocks();
    const waitFor = cluster.waitFor.bind(cluster);
    cluster.recoveryLimitMs = limitMs;
    cluster.waitFor = (missing) => waitFor(missing, limitMs);
    tamper(cluster);
  };
  const violation = await violationOf([expected, withShortWaits, size], workload);
  expect(violation).toMatch(expected);
}

function never(): Promise<never> {
  return new Promise(() => {});
}

function silentStream<Stream>(): Stream {
  return { [Symbol.asyncIterator]: () => ({ next: never }) } as Stream;
}

/** Makes every later startup of a member hang. */
function stallStartups(): void {
  vi.spyOn(Startup.prototype, 'recover').mockImplementation(never);
}

function crashAll(cluster: SimCluster): void {
  stallStartups();
  for (const host of cluster.members) host.crash('process');
}

/** Makes the followers claim to lead. */
function claimLeadership(cluster: SimCluster): void {
  for (const { running } of cluster.members) override(running!.leadership, 'isLeader', true);
}

function crashAfterConvergence(cluster: SimCluster): void {
  const converge = cluster.converge.bind(cluster);
  let count = 0;
  cluster.converge = async () => {
    const leader = await converge();
    if (++count === 2) crashAll(cluster);
    return leader;
  };
}

function listLearnersOnly({ members: [host] }: SimCluster): MockInstance | undefined {
  const known = host!.serving?.state.members;
  const learners = known?.list().map((member) => ({ ...member, isLearner: true })) ?? [];
  return known && vi.spyOn(known, 'list').mockReturnValue(learners);
}

/** Never responds to the requests of one method. */
function unanswered(path: string): Tamper {
  return ({ requests }) => {
    const send = requests.send.bind(requests);
    requests.send = (host, method, ...rest) => (method.path === path ? never() : send(host, method, ...rest));
  };
}

/** Delays each read, as if it needed a round trip to the leader. */
function delayReads({ requests, scheduler }: SimCluster): void {
  const stream = requests.stream.bind(requests);
  requests.stream = (host, method, ...rest) => {
    if (method.path !== range.path && method.path !== txn.path) return stream(host, method, ...rest);
    return scheduler.after(1, () => stream(host, method, ...rest)).cancel;
  };
}

function corruptDirectReads(): void {
  const { read } = DirectReader.prototype;
  vi.spyOn(DirectReader.prototype, 'read').mockImplementation(function (this: DirectReader, ...args) {
    return read.apply(this, args)?.then((page) => {
      (page.kvs[0] as KeyValue | undefined)?.value.fill(0);
      return page;
    });
  });
}

/** Lets `change` modify each range response, including those that bypass `requests.send`. */
function streamedRanges(change: (response: RangeResponse) => unknown): Tamper {
  return ({ requests }) => {
    const stream = requests.stream.bind(requests);
    requests.stream = (host, method, request, metadata, receive) =>
      stream(host, method, request, metadata, (result) => {
        if (method.path === range.path && result.response) change(result.response as never);
        return receive(result);
      });
  };
}

/** Calls `change` with the first member after each range response. */
function afterRanges(change: (member: Member) => unknown): Tamper {
  return (cluster) => streamedRanges(() => change(cluster.members[0]!.running!))(cluster);
}

/** Calls `change` for each watcher that a workload creates. Those of live maps stay intact. */
function watchers(change: (watcher: Watcher) => unknown): Tamper {
  return () => {
    const { watch } = Namespace.prototype;
    vi.spyOn(Namespace.prototype, 'watch').mockImplementation(function (this: Namespace, key, options) {
      const watcher = watch.call(this, key, options);
      if (options?.noPut !== undefined) change(watcher);
      return watcher;
    });
  };
}

/** Replaces the updates of each watcher that a workload creates. */
function watchUpdates(change: (updates: AsyncIterable<WatchUpdate>) => AsyncIterator<WatchUpdate>): Tamper {
  return watchers((watcher) => {
    const updates = { [Symbol.asyncIterator]: watcher[Symbol.asyncIterator].bind(watcher) };
    Object.assign(watcher, { [Symbol.asyncIterator]: () => change(updates) });
  });
}

function failWatches(error: Error): Tamper {
  return watchUpdates(() => ({ next: () => Promise.reject(error) }));
}

async function* withWrongPreviousValues(updates: AsyncIterable<WatchUpdate>): AsyncGenerator<WatchUpdate> {
  for await (const update of updates) {
    if (update.kind === 'events') for (const event of update.events) override(event, 'prevKv', event.kv);
    yield update;
  }
}

/** Replaces each change that a live map reports with those that `replace` returns. */
function mapChanges(replace: (change: MapChange<unknown>) => MapChange<unknown>[]): Tamper {
  return () => {
    const { follow } = Values.prototype;
    vi.spyOn(Values.prototype, 'follow').mockImplementation(function (this: Values<unknown>, prefix, options) {
      const onChange = (change: MapChange<unknown>): void => {
        for (const one of replace(change)) options?.onChange?.(one);
      };
      return follow.call(this, prefix, { ...options, onChange });
    });
  };
}

/** Applies a mock only while a wait polls, so that the product and other checks do not see it. */
function whilePolling(mock: (cluster: SimCluster) => MockInstance | undefined): Tamper {
  return (cluster) => {
    const waitFor = cluster.waitFor.bind(cluster);
    cluster.waitFor = (missing) =>
      waitFor(() => {
        const spy = mock(cluster);
        const what = missing();
        spy?.mockRestore();
        return what;
      });
  };
}

function reportStagedWrites({ members: [host] }: SimCluster): MockInstance | undefined {
  return host!.running && vi.spyOn(host!.running.state.backend, 'stagedCount', 'get').mockReturnValue(1);
}

function ignoreTtls(): void {
  const { save } = Values.prototype;
  vi.spyOn(Values.prototype, 'save').mockImplementation(function (this: Values<unknown>, key, value) {
    return save.call(this, key, value);
  });
}

/** Also skips the long phases of the standby workload that precede the request. */
function failLeaseLists(cluster: SimCluster): void {
  const sleep = cluster.scheduler.sleep.bind(cluster.scheduler);
  cluster.scheduler.sleep = (delayMs) => sleep(delayMs >= 20_000 ? 0 : delayMs);
  errors(leaseLeases, 'timeout')(cluster);
}

function leakWorkerKey(cluster: SimCluster): void {
  const key = Buffer.from('app/client-queue/queue/q/worker/leaked');
  at(healed, () => void cluster.requests.send(cluster.members[0]!, put, { key }))(cluster);
}

/** Calls `change` for each host that is created from now on. */
function newHosts(change: (host: SimMember) => void): Tamper {
  return (cluster) => {
    const create = cluster.createMember.bind(cluster);
    cluster.createMember = (...options) => {
      const host = create(...options);
      change(host);
      return host;
    };
  };
}

function everyHost(change: (host: SimMember) => void): Tamper {
  return (cluster) => {
    cluster.members.forEach(change);
    newHosts(change)(cluster);
  };
}

/** Makes the startup of every host hang that is no longer a member. */
function stallRemovedMembers(cluster: SimCluster): void {
  const { recover } = Startup.prototype;
  if (vi.isMockFunction(recover)) return;
  vi.spyOn(Startup.prototype, 'recover').mockImplementation(function (this: Startup) {
    return cluster.members.some(({ name }) => name === this.config.name) ? recover.call(this) : never();
  });
}

/** An application that embeds a member. */
interface EmbeddingApp {
  readonly handle?: { readonly db: Quorate } | undefined;
  close(): void;
}

/** Calls `change` once for each handle of an embedded topology, soon after it has opened. */
function handles(change: (db: Quorate, app: EmbeddingApp) => void): Tamper {
  return (cluster) => {
    const changed = new WeakSet<Quorate>();
    const poll = (): void => {
      for (const app of appsOf(cluster).all as unknown as EmbeddingApp[]) {
        const db = app.handle?.db;
        if (db === undefined || changed.has(db)) continue;
        changed.add(db);
        change(db, app);
      }
      cluster.scheduler.after(20, poll);
    };
    poll();
  };
}

function stallClose(db: Quorate, app: EmbeddingApp): void {
  override(db, 'close', never);
  // A call that succeeds after close() would be reported first.
  override(db.kv, 'put', never);
  app.close();
}
