/** Feeds a violation to each check of the cluster's state and progress. */
import { buckets } from '@quorate/backend';
import { AlarmType, AuthRoleAddRequest, SessionRecord, services } from '@quorate/proto';
import { Account, type ByteBudget, Reservation } from '@quorate/rpc';
import type { Member, StateMachine } from '@quorate/server';
import { expect, test } from 'vitest';
import { at, type Case, errors, members, override, responses, type Tamper, violationOf } from './tampering.ts';

const { put, deleteRange } = services.kv.methods;
const session = SessionRecord.create({ bytesMax: 100_000 });
const key = Buffer.from('key');
const healed = /^all faults end/;

const cases: Case[] = [
  [/the memory and the store of m\d differ in the leases/, inMemoryOnly(({ leases }) => leases.checkpoint(1n, 5))],
  [
    /the memory and the store of m\d differ in the size of the write/,
    inMemoryOnly(({ sessions }) => sessions.open(1, session)),
  ],
  [/the memory and the store of m\d differ in the alarms/, inMemoryOnly(({ alarms }) => alarms.activate(1n, 7))],
  [
    /the memory and the store of m\d differ in the auth revision/,
    inMemoryOnly(({ auth }) => auth.apply('authRoleAdd', AuthRoleAddRequest.create({ name: 'role' }))),
  ],
  [
    /the memory and the store of m\d differ in the key index/,
    members(({ state }) => override(state.store, 'dumpIndex', () => [])),
  ],
  [
    /at index \d+, m\d and m\d differ in the number of leases/,
    onFirst(({ state }) => state.leases.grant(1n, 1_000)),
    3,
  ],
  [
    /at index \d+, m\d and m\d differ in the write sessions/,
    members(({ state }, { name }) => state.sessions.open(1, { ...session, username: name })),
    3,
  ],
  [
    /^m\d and m\d differ in the bucket cluster/,
    onFirst(({ state }) => state.backend.put(buckets.cluster, 'x', Buffer.of(1))),
    3,
  ],
  [/has the wrong keys at revision/, ({ truth }) => override(truth, 'recordsAt', () => [])],
  [/which was never written/, at(/and restarts/, ({ truth }) => override(truth, 'lastRevision', 1))],
  [/is not attached to lease/, atFinalCheck(({ state }) => override(state.leases, 'leaseOf', () => 1n))],
  [
    /leases have 1 keys, expected 0/,
    atFinalCheck(({ state }) => Object.assign(state.leases, { list: () => [1n], keysOf: () => ['key'] })),
  ],
  [/ends at revision 0, the cluster at/, atFinalCheck(({ state }) => override(state.store, 'currentRevision', 0))],
  [/m1 is not running/, atFinalCheck((_, crash) => crash())],
  [
    /waiting for m\d has alarm/,
    at(healed, (cluster) => {
      const request = { action: 1, alarm: AlarmType.CORRUPT, memberID: 1n };
      const converge = cluster.converge.bind(cluster);
      cluster.converge = async () => {
        await cluster.requests.send(await converge(), services.maintenance.methods.alarm, request);
        return converge();
      };
    }),
  ],
  [/waiting for m\d to finish a compaction/, members(({ state }) => override(state.store, 'isCompacting', true))],
  [/to finish uncommitted entries/, raftStatus({ uncommittedBytes: 1 })],
  [/to finish a leadership transfer/, raftStatus({ leadTransferee: 1n })],
  [/to finish a read/, raftStatus({ pendingReads: 1 })],
  [/to finish replication/, raftStatus({ progress: new Map([[1n, { match: 0 } as never]]) })],
  [/waiting for a response from m\d/, ({ requests }) => override(requests, 'stream', neverResponds(requests))],
  [/to release its budget, with 1 bytes of requests, 0 of responses and 0 of parked/, leak('requests')],
  [/to release its budget, with 0 bytes of requests, 1 of responses and 0 of parked/, leak('largeResponses')],
  [/to release its budget, with .* 1 of parked calls, which should have 0/, leak('parked')],
  [/a call waits for memory although its pool is empty/, members(({ budget }) => strandWaiter(budget!))],
  [/waiting for a stable leader/, (cluster) => override(cluster, 'leaderOf', () => undefined)],
  [/a write on m\d kept failing/, errors(deleteRange, 'timeout')],
  [
    /lost the leadership of term \d+ although its quorum was healthy/,
    responses(deleteRange, (_, __, cluster) => cluster.leader()?.crash('process')),
  ],
  [/the cluster version decreased/, members(({ state }) => override(state.members, 'hasLegacyHistory', true))],
  [/m\d failed: Error: unexplained/, members((_, host) => host.fail(new Error('unexplained'), host.process!))],
  [/started on a corrupt or foreign data directory/, ({ members: [host] }) => (host!.volume.defect = 'unusable')],
  [
    /modified the corrupt file/,
    at(/is corrupt$/, ({ members: hosts }) => {
      for (const { disk } of hosts) override(disk, 'contents', () => new Map());
    }),
  ],
];

test.for(cases)('reports %s', async ([expected, tamper, size = 1]) => {
  const withWrites: Tamper = (cluster) => {
    tamper(cluster);
    for (let i = 0; i < 40; i++)
      cluster.scheduler.after(1_500 + 25 * i, () => cluster.requests.send(cluster.members[0]!, put, { key }));
  };
  expect(await violationOf([expected, withWrites, size])).toMatch(expected);
});

/** Makes a change on every member, but keeps it from the store. */
function inMemoryOnly(change: (state: StateMachine) => unknown): Tamper {
  return members(({ state }) => {
    if (!state.leases.has(1n)) state.leases.grant(1n, 1_000);
    override(state.backend, 'put', () => {});
    change(state);
    Reflect.deleteProperty(state.backend, 'put');
  });
}

/** Reserves a byte that no call owns. */
function leak(pool: 'requests' | 'parked' | 'largeResponses'): Tamper {
  return members(({ budget }) => new Reservation(new Account(budget!, false, () => {})[pool]).resize(1));
}

/** Releases the only reservation of a pool while a call waits that the pool never starts. */
function strandWaiter(budget: ByteBudget): void {
  const share = new Account(budget, false, () => {}).largeResponses;
  const held = new Reservation(share);
  override(share, 'startNext', () => false);
  held.resize(1);
  share.wait({ bytes: 1, queuedBytes: 0, start() {} });
  held.resize(0);
}

function onFirst(change: (member: Member) => void): Tamper {
  return members((member, { name }) => name === 'm1' && change(member));
}

/** Changes the first member right before its keys are compared with the reference history. */
function atFinalCheck(change: (member: Member, crash: () => void) => unknown): Tamper {
  return (cluster) => {
    const check = cluster.checkReplicas.bind(cluster);
    cluster.checkReplicas = () => {
      const host = cluster.members[0]!;
      change(host.running!, () => host.crash('process'));
      return check();
    };
  };
}

function raftStatus(fields: Partial<Member['raftStatus']>): Tamper {
  return members((member) => {
    const { get } = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(member), 'raftStatus')!;
    Object.defineProperty(member, 'raftStatus', { get: () => ({ ...get!.call(member), ...fields }) });
  });
}

function neverResponds(requests: Parameters<Tamper>[0]['requests']): typeof requests.stream {
  const stream = requests.stream.bind(requests);
  return (host, method, ...rest) => (method.path === put.path ? () => {} : stream(host, method, ...rest));
}
