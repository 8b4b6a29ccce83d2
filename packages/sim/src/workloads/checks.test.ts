/**
 * Feeds violations to the checks of the client workloads and topologies. Each test breaks the
 * product in one general way, and requires the listed checks to report it.
 */
import { sleep } from '@quorate/base';
import { ConditionFailedError, KvError, LiveMap, op, RpcError, StatusCode } from '@quorate/client';
import { Calls } from '@quorate/client/internal';
import { type Compare, type RequestOp, services, type TxnRequest } from '@quorate/proto';
import { SharedReplica } from '@quorate/quorate/internal';
import { Collection } from '@quorate/recipes/collection';
import { Queue } from '@quorate/recipes/queue';
import { afterEach, expect, test, vi } from 'vitest';
import { HostClock } from '../cluster/host-clock.ts';
import { breakWatches, often, type Saboteur, unreported } from './testing/sabotage.ts';

type Unary = (request: object) => Promise<Record<string, unknown>>;

const kv = services.kv.methods;
const writes = [kv.put.path, kv.txn.path, kv.deleteRange.path];

/** Replaces a share of the calls of the given methods. */
function breakCalls(
  paths: string[],
  broken: (send: Unary, request: object, calls: Calls) => unknown,
  percent = 50,
): Saboteur {
  return ({ random }) => {
    const { unary } = Calls.prototype;
    vi.spyOn(Calls.prototype, 'unary').mockImplementation(function (this: Calls, method, request, options) {
      const send = (given: object) => unary.call(this, method, given, options) as ReturnType<Unary>;
      const isBroken = paths.includes(method.path) && random.below(100) < percent;
      return (isBroken ? broken(send, request, this) : send(request)) as Promise<never>;
    });
  };
}

function withoutConditions({ success = [], failure }: Partial<TxnRequest>): Partial<TxnRequest> {
  const strip = (one: RequestOp): RequestOp => (one.requestTxn ? op.txn(withoutConditions(one.requestTxn)) : one);
  return { success: success.map(strip), failure: failure ?? [] };
}

function keepComparisons(isKept: (comparison: Compare) => boolean): Saboteur {
  const filter = (request: Partial<TxnRequest>) => ({ ...request, compare: request.compare?.filter(isKept) ?? [] });
  return breakCalls([kv.txn.path], (send, request) => send(filter(request)), 100);
}

const saboteurs = {
  'stale reads': breakCalls([kv.range.path], async (send, request) => {
    const { header } = await send(request);
    return send({ ...request, revision: Math.max(1, (header as { revision: number }).revision - 15) });
  }),
  'hidden predecessors': breakCalls([kv.range.path], (send, request) =>
    send({ ...request, minCreateRevision: (request as { maxCreateRevision?: number }).maxCreateRevision ?? 0 }),
  ),
  'duplicate writes': breakCalls(writes, (send, request) => send(request).then(() => send(request))),
  'lost writes': breakCalls(writes, async (send, request) => {
    const reads = (ops: TxnRequest['success'] = []) => ops.map(() => op.get('none'));
    if (!('success' in request)) return send({ key: Buffer.from('app/elsewhere') });
    const { success, failure } = request as TxnRequest;
    return send({ ...request, success: reads(success), failure: reads(failure) });
  }),
  'ignored conditions': breakCalls([kv.txn.path], (send, request) => send({ ...request, compare: [] })),
  'no conditions': breakCalls([kv.txn.path], (send, request) => send(withoutConditions(request as TxnRequest)), 100),
  'no range comparisons': keepComparisons(({ rangeEnd }) => rangeEnd.length === 0),
  'no key comparisons': keepComparisons(({ rangeEnd }) => rangeEnd.length > 0),
  'lost deletes': breakCalls([kv.txn.path, kv.deleteRange.path], (send, request) => {
    const { success } = request as Partial<TxnRequest>;
    if (success === undefined) return send({ key: Buffer.from('none') });
    return send({ ...request, success: success.map((one) => (one.requestDeleteRange ? op.delete('none') : one)) });
  }),
  'fast clocks': () => {
    const { forProcess } = HostClock.prototype;
    vi.spyOn(HostClock.prototype, 'forProcess').mockImplementation(function (this: HostClock, guard) {
      const clock = forProcess.call(this, guard);
      return { ...clock, wallMs: () => clock.wallMs() + Math.floor(9 * this.nowMs) };
    });
  },
  'false owners': () => void vi.spyOn(SharedReplica.prototype, 'isOwner', 'get').mockReturnValue(true),
  'false conflicts': breakCalls([kv.txn.path], async (send, request) => ({
    ...(await send(request)),
    succeeded: false,
  })),
  'false rejections': breakCalls(writes, async (send, request) => {
    await send(request);
    throw new KvError('noSpace');
  }),
  'false condition failures': breakCalls([kv.txn.path], () => Promise.reject(new ConditionFailedError('none')), 10),
  'empty prepared jobs': () => void vi.spyOn(Queue.prototype, 'prepare').mockReturnValue({ id: '', ops: [] }),
  'wrong counts': () => void vi.spyOn(Collection.prototype, 'count').mockResolvedValue(-1),
  'skipped builds': () => void vi.spyOn(Collection.prototype, 'ready').mockResolvedValue(undefined),
  'no retries': breakCalls([...writes, kv.range.path], () =>
    Promise.reject(new RpcError({ status: StatusCode.UNAVAILABLE, details: 'dropped', endpoint: '', sent: false })),
  ),
  'slow calls': breakCalls([...writes, kv.range.path], async (send, request, { clock }) => {
    await sleep(clock, 3_200);
    return send(request);
  }),
  'stuck syncs': () => void vi.spyOn(LiveMap.prototype, 'sync').mockReturnValue(new Promise(() => {})),
  'unconfirmed watches': breakWatches((response) =>
    response.created ? { ...response, created: false, watchId: 999n } : response,
  ),
  'lost events': breakWatches((response, { random }) =>
    random.below(2) === 0 ? response : { ...response, events: [] },
  ),
  'no events': breakWatches((response) => (response.events.length === 0 ? response : { ...response, watchId: 999n })),
  'early expiry': often(({ members: [member], requests }) => {
    for (const id of member?.serving?.state.leases.list() ?? [])
      void requests.send(member!, services.lease.methods.leaseRevoke, { id });
  }),
  'deleted lock keys': often(({ members: [member], requests }) => {
    const [key, rangeEnd] = ['app/lock-services/queue/', 'app/lock-services/queue0'].map((text) => Buffer.from(text));
    void requests.send(member!, kv.deleteRange, { key: key!, rangeEnd: rangeEnd! });
  }),
  'deleted claims': (cluster) => {
    const [key, rangeEnd] = ['/', '0'].map((end) => Buffer.from(`app/client-shop/queue/q/active${end}`));
    often(({ members, requests }) => requests.send(members[0]!, kv.deleteRange, { key: key!, rangeEnd: rangeEnd! }))(
      cluster,
    );
    keepComparisons((comparison) => !comparison.key.includes('/active/'))(cluster);
  },
  'idle workers': () => void vi.spyOn(Queue.prototype, 'work').mockReturnValue(undefined as never),
  // It appears after the callers have stopped, because they would otherwise wait behind it forever.
  'a stray lock key': ({ members, requests, scheduler }) =>
    void scheduler.after(9_000, () =>
      requests.send(members[0]!, kv.put, { key: Buffer.from('app/lock-services/queue/stray') }),
    ),
  'ignored revocations': breakCalls([services.lease.methods.leaseRevoke.path], () => Promise.resolve({ header: {} })),
} satisfies Record<string, Saboteur>;

afterEach(() => vi.restoreAllMocks());

// biome-ignore format: one case per line
const cases: [workloads: string, saboteur: keyof typeof saboteurs, ...violations: string[]][] = [
  ['client-calls', 'stale reads', 'was acknowledged'],
  ['client-calls', 'duplicate writes', 'was written twice', 'despite a failed condition'],
  ['client-calls', 'lost writes', 'was not written at revision'],
  ['client-calls', 'false rejections', 'was written despite KvError'],
  ['client-calls', 'no retries', 'was not retried', 'without any fault, a call failed'],
  ['client-calls', 'slow calls', 'with a timeout of', 'a write took more than', 'a read took more than'],
  ['client-calls', 'early expiry', 'with a TTL of'],
  ['exactly-once', 'duplicate writes', 'for the revision of'],
  ['exactly-once', 'lost writes', 'at revision'],
  ['exactly-once', 'false rejections', 'has no timeout, but failed'],
  ['exactly-once', 'false conflicts', 'its caller was told that it was not'],
  ['client-updates', 'stale reads', 'because of a stale value', 'is not a snapshot'],
  ['client-updates', 'ignored conditions', 'after reading', 'lost updates of'],
  ['client-updates', 'no range comparisons', 'is not serializable'],
  ['client-updates', 'no key comparisons', 'is not serializable'],
  ['client-updates', 'lost writes', 'was never stored', 'did not commit'],
  ['client-updates', 'false conflicts', 'was applied twice'],
  ['client-updates', 'false rejections', 'was applied despite'],
  ['client-updates', 'slow calls', 'an update took more than'],
  ['client-values', 'ignored conditions', 'although its condition failed'],
  ['client-values', 'false conflicts', 'the conditional write of'],
  ['client-values', 'lost writes', 'putAll resolved without', 'had no effect'],
  ['client-values', 'lost events', 'out of turn'],
  ['client-values', 'early expiry', 'before its TTL had passed'],
  ['client-watches', 'stale reads', 'returned no state'],
  ['client-watches', 'lost events', 'instead of [', 'is older than revision'],
  ['client-watches', 'no events', 'delivering revision'],
  ['client-watches', 'unconfirmed watches', 'creating a watch took more than'],
  ['client-watches', 'stuck syncs', 'syncing a map took more than'],
  ['client-sessions', 'early expiry', 'claims to be alive', 'was not aborted', 'on a healthy cluster'],
  ['client-sessions', 'ignored revocations', 'outlived its closed session'],
  ['client-locks', 'early expiry', 'was not told', 'is not its owner', 'lost queue/a'],
  ['client-locks', 'no events', 'to finish withLock', 'the lease'],
  ['client-locks', 'no retries', 'gave up, but left'],
  ['client-elections', 'stale reads', 'an earlier leader', ' observed '],
  ['client-elections', 'hidden predecessors', 'ahead of'],
  ['client-elections', 'lost deletes', 'is still in its queue'],
  ['lock-services', 'deleted lock keys', 'two holders', 'with a live lease'],
  ['lock-services', 'lost deletes', 'withdrawing queue/'],
  ['lock-services', 'a stray lock key', 'to be deleted'],
  ['client-queue', 'no events', 'starting job', 'to complete'],
  ['client-queue', 'no conditions', 'has the keys', 'concurrently'],
  ['client-queue', 'fast clocks', 'before its delay'],
  ['client-scheduler', 'ignored conditions', 'follows that for'],
  ['client-cache', 'ignored conditions', 'was stored after its invalidation', 'long after its invalidation', 'after invalidating it'],
  ['client-cache', 'no conditions', 'already being loaded'],
  ['client-cache', 'fast clocks', 'the limiter allowed'],
  ['client-pubsub', 'lost writes', 'was acknowledged, but not stored'],
  ['client-pubsub', 'lost events', ' missed m'],
  ['client-web-sessions', 'ignored conditions', 'is lost', 'was restored after its logout'],
  ['client-web-sessions', 'lost writes', 'still there'],
  ['client-shop', 'no conditions', 'changed stock from', 'under a lost lock'],
  ['client-shop', 'deleted claims', 'from its running owner', 'under a lost claim'],
  ['client-shop', 'idle workers', 'to be shipped'],
  ['client-shop', 'false conflicts', 'was applied twice'],
  ['client-shop', 'false rejections', 'was applied despite'],
  ['client-shop', 'false condition failures', 'although its condition holds'],
  ['client-shop', 'lost writes', 'was acknowledged, but not applied'],
  ['client-shop', 'lost deletes', 'completed the jobs []'],
  ['client-shop', 'empty prepared jobs', 'added the jobs []'],
  ['client-collections', 'no conditions', 'it had not read', 'after the outdated result'],
  ['client-collections', 'lost deletes', 'has the stale entry', 'outlived its delete', 'atomically', 'dropping the index'],
  ['client-collections', 'lost writes', 'was acknowledged, but not stored'],
  ['client-collections', 'stale reads', 'the query {', 'find of'],
  ['client-collections', 'wrong counts', 'the count of'],
  ['client-collections', 'skipped builds', 'ready() resolved without'],
  ['embedded hot-keys', 'stale reads', 'stale read'],
  ['shared-directory', 'lost writes', 'does not find', 'is lost'],
  ['shared-directory', 'false owners', 'without its lock', 'db.isOwner'],
];

test.for(cases)('%s reports %s', async ([names, saboteur, ...expected]) => {
  expect(await unreported(names, saboteurs[saboteur], expected)).toEqual([]);
});
