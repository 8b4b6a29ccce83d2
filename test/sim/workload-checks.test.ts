/** Feeds a violation to each check of the core workloads, and of job administration. */
import { valuesOnlyHeader } from '@quorate/client/internal';
import { identifiedMethods, KeyValue, type PutResponse, services, WatchResponse } from '@quorate/proto';
import { Queue } from '@quorate/recipes/queue';
import { OwnMetadata } from '@quorate/server';
import type { SimCluster, SimMember } from '@quorate/sim';
import { afterEach, describe, expect, test, vi } from 'vitest';
import {
  at,
  type Case,
  errors,
  members,
  override,
  responses,
  results,
  type Tamper,
  unsent,
  violationOf,
} from './tampering.ts';

const { put, range, deleteRange, txn } = services.kv.methods;
const { leaseGrant, leaseKeepAlive, leaseTimeToLive } = services.lease.methods;
const auth = services.auth.methods;

const cases: Record<string, Case[]> = {
  kv: [
    [/at revision 0, although \d+ preceded it/, responses(put, ({ header }) => (header!.revision = 0))],
    [/keys deleted, \d+ returned/, responses(deleteRange, (response) => response.deleted++)],
    [/^operation \d+/, responses(range, ({ kvs }) => kvs.pop())],
    [/waiting for key-value calls to succeed/, (cluster) => override(cluster.history, 'okCount', 0)],
  ],
  watches: [
    [/before the watch was created/, watchResponses((response) => (response.created = false))],
    [/was canceled: broken/, afterCreation({ canceled: true, cancelReason: 'broken' })],
    [/was canceled by compaction at 1/, afterCreation({ canceled: true, compactRevision: 1 })],
    [/received progress at 1000000$/, progressAt(1_000_000)],
    [/received stale progress/, progressAt(0)],
    [/received progress at \d+ past/, watchResponses((response) => (response.events = []))],
    [/received .*, expected/, watchResponses(({ events }) => events[0] && events.push(events[0]))],
    [/with header revision 0/, watchResponses(({ events, header }) => events[0] && override(header!, 'revision', 0))],
    [/no previous value/, watchResponses(({ events }) => events[0] && override(events[0], 'prevKv', undefined))],
    [/wrong previous value/, watchResponses(({ events }) => events[0]?.prevKv && events[0].prevKv.modRevision++)],
    [/waiting for watches to reach/, members(({ watch }) => override(watch, 'watch', () => {}))],
  ],
  leases: [
    [/has the wrong record/, responses(put, ({ header }) => (header!.revision = 1))],
    [/does not list its key/, responses(leaseTimeToLive, (response) => (response.keys = []))],
    [/has only 0 s left/, responses(leaseTimeToLive, (response) => (response.ttl = 0))],
    [/expired \d+ ms early/, responses(leaseKeepAlive, (response) => (response.ttl = 0))],
    [/was renewed after it had ended/, responses(leaseKeepAlive, (response) => (response.ttl = 1))],
    [/did not expire on time/, members(({ state }) => override(state.leases, 'takeDue', () => []))],
    [/its keys still exist/, ({ truth }) => override(truth, 'deletedAt', () => undefined)],
    [/were deleted at revisions/, ({ truth }) => override(truth, 'deletedAt', (key) => key.charCodeAt(key.length - 1))],
    [
      /which was detached from it/,
      responses(put, (_, { key, lease, ignoreLease }, cluster) => {
        if (lease === undefined && !ignoreLease)
          void cluster.requests.send(cluster.members[0]!, deleteRange, { key: key! });
      }),
    ],
  ],
  'long-leases': [
    [
      /a leader change extended long lease/,
      at(
        /after a long lease was renewed/,
        responses(leaseTimeToLive, (response) => (response.ttl = response.grantedTTL)),
      ),
    ],
    [/waiting for the TTL of long leases/, errors(leaseGrant, 'timeout')],
  ],
  'ttl-keys': [
    [
      /ms before its TTL had passed/,
      responses(
        put,
        (_, { key }, cluster) => void cluster.requests.send(cluster.members[0]!, deleteRange, { key: key! }),
      ),
    ],
    [/a leader change extended the TTL/, ({ truth }) => override(truth, 'deletedAt', () => undefined), 2],
    [/serves ttl\/\d+ after its TTL/, at(/is overdue$/, skipOverdueWait)],
  ],
  transactions: [
    [/rejected for duplicate keys/, errors(txn, 'duplicateKey')],
    [/returned txn.*; expected/, responses(txn, (response) => (response.succeeded = !response.succeeded))],
    [
      /a transaction ran at revision/,
      ({ truth }) => truth.onRecorded(() => override(truth, 'lastRevision', truth.lastRevision + 1_000)),
    ],
    [
      /a rejected transaction wrote/,
      results(txn, (result, { compare }) => {
        if (compare!.length === 0) Object.assign(result, { response: undefined, error: 'noSpace' });
      }),
    ],
    [/a future one/, errors(range, 'futureRev')],
    [/compacted, although it is not/, errors(range, 'compacted')],
    [/read range.*, expected/, responses(range, (response) => response.count++)],
    [/waiting for transactions to succeed/, errors(txn, 'timeout')],
  ],
  auth: [
    [/was allowed (?!to watch)/, asRoot(txn.path)],
    [/was denied/, errors(txn, 'permissionDenied')],
    [/was allowed to watch/, asRoot(services.watch.methods.watch.path)],
    [/logged in with the wrong password/, results(auth.authenticate, (result) => (result.response ??= {} as never))],
    [/UserAdd failed with userAlreadyExist/, errors(auth.userAdd, 'userAlreadyExist')],
    [/after losing access at/, responses(put, ({ header }) => (header!.revision += 1_000))],
    [/was served after losing access/, servedWithoutAccess(undefined)],
    [/read a value on m\d after losing access/, servedWithoutAccess('true')],
  ],
  quota: [[/waiting for compactions to keep up/, errors(put, 'noSpace')]],
  membership: [
    [
      /the members are .*, expected/,
      at(
        /and restarts/,
        responses(services.cluster.methods.memberList, (response) => response.members.pop()),
      ),
    ],
    [/waiting for this change/, unsent(services.cluster.methods.memberAdd.path)],
    [
      /concurrent additions have cost the quorum/,
      responses(services.cluster.methods.memberAdd, ({ members, member }) => members.push(member!, member!, member!)),
      3,
    ],
    [/exited with another error/, afterRemoval((host) => override(host, 'startError', 'another error')), 3],
    [/removed members caused an election/, afterRemoval((_, cluster) => cluster.leader()?.crash('process')), 3],
  ],
  discovery: [
    [
      /two clusters have the same ID/,
      whenUnmounted((empty, identity) => {
        override(empty, 'running', { identity, leadership: { leader: 1n } } as never);
        override(empty, 'id', 1n);
      }),
      3,
    ],
    [/empty members did not wait/, whenUnmounted((empty) => override(empty, 'alive', false)), 3],
  ],
  'client-job-admin': [
    [/addAll\(\) resolved without job/, () => vi.spyOn(Queue.prototype, 'addAll').mockResolvedValue()],
    [/retry\(\) returned true/, () => vi.spyOn(Queue.prototype, 'retry').mockResolvedValue(true)],
    [/remove\(\) returned false/, () => vi.spyOn(Queue.prototype, 'remove').mockResolvedValue(false)],
    [/clear\(\) returned 1/, () => vi.spyOn(Queue.prototype, 'clear').mockResolvedValue(1)],
    [/get\(\) returned job/, () => vi.spyOn(Queue.prototype, 'get').mockResolvedValue(undefined)],
    [/counts\(\) returned/, () => vi.spyOn(Queue.prototype, 'counts').mockResolvedValue({} as never)],
    [/list\(\) returned/, () => vi.spyOn(Queue.prototype, 'list').mockImplementation(async function* () {})],
    [/job a has the keys/, jobRevisions({ 'job/a': '{}' })],
    [/job a was replaced/, jobRevisions({ 'dead/a': '{"data":1}' }, { 'dead/a': '{"data":2}' })],
    [/claimed while the queue was paused/, jobRevisions({ paused: '', 'job/a': '{}', 'active/w/a': '' })],
    [
      /deleted while it was active/,
      jobRevisions({ 'job/a': '{}', 'active/w/a': '' }, { 'job/a': undefined, 'active/w/a': undefined }),
    ],
  ],
  duplicates: [
    [/exceed their limit/, at(/and restarts/, ({ config }) => override(config, 'sessionBytesMax', -1))],
    [
      /a copy of write \d+ did not return its result/,
      responses(identifiedMethods.get(put.path)!, (response) => (response as PutResponse).header!.revision++),
    ],
  ],
};

afterEach(() => vi.restoreAllMocks());

describe.each(Object.entries(cases))('%s', (workload, violations) => {
  test.for(violations)('reports %s', async (one) => {
    expect(await violationOf(one, workload)).toMatch(one[0]);
  });
});

/** Lets `change` modify each watch response, and writes keys so that there are events. */
function watchResponses(change: (response: WatchResponse) => unknown): Tamper {
  return members(({ watch }, host, cluster) => {
    const serve = watch.watch.bind(watch);
    override(watch, 'watch', (requests, call, stream) => {
      const send = stream.sendEncoded.bind(stream);
      stream.sendEncoded = (bytes) => {
        const response = WatchResponse.decode(bytes);
        change(response);
        return send(WatchResponse.encode(response));
      };
      serve(requests, call, stream);
      void cluster.requests.send(host, put, { key: Buffer.from('kv/1') });
    });
  });
}

function afterCreation(fields: Partial<WatchResponse>): Tamper {
  return watchResponses((response) => response.created || Object.assign(response, fields));
}

function progressAt(revision: number): Tamper {
  return watchResponses((response) => {
    if (response.created) return;
    response.events = [];
    response.header!.revision = revision;
  });
}

/** Records revisions that put or delete keys of the queue, before any member has started. */
function jobRevisions(...revisions: Record<string, string | undefined>[]): Tamper {
  return ({ scheduler, truth }) =>
    scheduler.after(0.001, () => {
      for (const values of revisions) {
        const modRevision = truth.lastRevision + 1;
        const changes = Object.entries(values).map(([key, value]) => ({
          type: value === undefined ? 'delete' : 'put',
          key: `app/client-job-admin/queue/q/${key}`,
          modRevision,
          record: KeyValue.encode(KeyValue.create({ value: Buffer.from(value ?? '') })),
        }));
        truth.record('m1', modRevision, changes as never, 0);
      }
    });
}

/** Gives every call of one method full access. */
function asRoot(path: string): Tamper {
  return ({ requests }) => {
    const stream = requests.stream.bind(requests);
    requests.stream = (host, method, request, metadata, receive) =>
      stream(host, method, request, method.path === path ? new OwnMetadata() : metadata, receive);
  };
}

function skipOverdueWait(cluster: SimCluster): void {
  vi.spyOn(Object.getPrototypeOf(cluster.members[0]!.running!.leases), 'overdueCount').mockResolvedValue(0);
}

/** Serves the reads with an invalid token whose values-only header is `valuesOnly`. */
function servedWithoutAccess(valuesOnly: string | undefined): Tamper {
  return ({ requests }) => {
    const send = requests.send.bind(requests);
    requests.send = async (host, method, request, metadata) => {
      const result = { ...(await send(host, method, request, metadata)) };
      const isChosen = method.path === range.path && metadata?.get(valuesOnlyHeader) === valuesOnly;
      if (isChosen && result.error === 'invalidAuthToken') Object.assign(result, { error: undefined });
      return result;
    };
  };
}

/** Calls `action` when the final check restarts a removed member. */
function afterRemoval(action: (host: SimMember, cluster: SimCluster) => void): Tamper {
  return (cluster) => {
    const initial = [...cluster.members];
    at(/and restarts/, () => {
      for (const host of initial.filter((one) => !cluster.members.includes(one)))
        override(host, 'start', () => action(host, cluster));
    })(cluster);
  };
}

/** Lets `change` replace each host that starts without its volume. */
function whenUnmounted(change: (empty: SimMember, identity: unknown) => void): Tamper {
  return at(/without their volumes/, (cluster) => {
    const { identity } = cluster.members[0]!.running!;
    const create = cluster.createMember.bind(cluster);
    cluster.createMember = (...options) => {
      const empty = create(...options);
      override(empty, 'start', () => {});
      change(empty, identity);
      return empty;
    };
  });
}
