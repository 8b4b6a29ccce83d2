import { KvError, SnapshotResponse, Status } from '@quorate/proto';
import { expect, test } from 'vitest';
import type { CallOptions } from '../calls/call-options.ts';
import { RpcError } from '../common/errors.ts';
import { currentSnapshot, type SnapshotOptions, StaleMemberError } from './current-snapshot.ts';

const refused = new RpcError({ status: Status.UNAVAILABLE, details: 'ECONNREFUSED', endpoint: 'a', sent: false });

interface Scenario extends Partial<SnapshotOptions> {
  /** The outcome of a read at each endpoint. A read that succeeds takes 100 ms. */
  readonly reads: Readonly<Record<string, 'served' | 'pending' | Error>>;
  /** The steps of successive downloads. Later ones send one chunk. */
  readonly downloads?: readonly (readonly ('chunk' | Error)[])[];
}

/** Returns the calls in order, and the error if the download failed. */
async function download({
  reads,
  downloads = [],
  ...options
}: Scenario): Promise<{ calls: string[]; error?: unknown }> {
  const calls: string[] = [];
  const remaining = [...downloads];
  let nowMs = 0;
  const get = async (_key: string, _range: object, { endpoint, signal }: CallOptions): Promise<void> => {
    calls.push(`read ${endpoint}`);
    const outcome = reads[endpoint!];
    if (outcome instanceof Error) throw outcome;
    if (outcome === 'served') nowMs += 100;
    else await new Promise(() => signal!.addEventListener('abort', () => calls.push(`cancel ${endpoint}`)));
  };
  async function* snapshot({ endpoint = 'any', timeoutMs }: CallOptions): AsyncGenerator<SnapshotResponse> {
    calls.push(`snapshot ${endpoint}${timeoutMs === undefined ? '' : ` in ${timeoutMs} ms`}`);
    for (const step of remaining.shift() ?? ['chunk']) {
      if (step instanceof Error) throw step;
      yield SnapshotResponse.create();
    }
  }
  const source = { clock: { nowMs: () => nowMs }, kv: { get }, maintenance: { snapshot } } as never;
  try {
    for await (const _ of currentSnapshot(source, { endpoints: Object.keys(reads), ...options }));
    return { calls };
  } catch (error) {
    return { calls, error };
  }
}

test('downloads from the member that served a linearizable read, without waiting for the others', async () => {
  expect(await download({ reads: { a: refused, b: 'pending', c: 'served' } })).toEqual({
    calls: ['read a', 'read b', 'read c', 'cancel b', 'snapshot c'],
  });
});

test('uses only the chosen endpoint, and one timeout for both calls', async () => {
  expect(await download({ reads: { a: 'served', b: 'served' }, endpoint: 'b', timeoutMs: 500 })).toEqual({
    calls: ['read b', 'snapshot b in 400 ms'],
  });
});

test.each(['noLeader', 'timeout', 'learner'] as const)('needs allowStale if the read fails with %s', async (code) => {
  const reads = { a: refused, b: new KvError(code) };
  const { calls, error } = await download({ reads });
  expect([calls, error]).toEqual([['read a', 'read b'], expect.any(StaleMemberError)]);
  expect(error).toMatchObject({ endpoint: 'b', status: reads.b.status, cause: reads.b });
  expect(await download({ reads, allowStale: true })).toEqual({ calls: ['snapshot any'] });
});

test.each([refused, new KvError('permissionDenied')])('does not suggest allowStale for %s', async (error) => {
  expect((await download({ reads: { a: error } })).error).toBe(error);
});

test('repeats the read before each attempt, because it may reach another member', async () => {
  const attempt = ['read a', 'snapshot a'];
  expect(await download({ reads: { a: 'served' }, downloads: [[refused]] })).toEqual({
    calls: [...attempt, ...attempt],
  });
  expect(await download({ reads: { a: 'served' }, downloads: Array(9).fill([refused]) })).toEqual({
    calls: [...attempt, ...attempt, ...attempt],
    error: refused,
  });
});

test('does not restart a download that has begun', async () => {
  expect(await download({ reads: { a: 'served' }, downloads: [['chunk', refused]] })).toEqual({
    calls: ['read a', 'snapshot a'],
    error: refused,
  });
});
