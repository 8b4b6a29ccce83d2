/** Covers the races of `dump` and `load`. Real members are in test/e2e/cli/kvctl-dump.test.ts. */

import { op } from '@quorate/client';
import { MiniCluster } from '@quorate/client/testing';
import { AuthenticateResponse, authService, kvService, RangeResponse, TxnResponse } from '@quorate/proto';
import { expect, test } from 'vitest';
import { FakeCluster } from '../testing/fake-io.ts';
import type { CheckedInput } from './checked-input.ts';
import { Dumper } from './dumper.ts';
import { type Entry, endLine, formatHeader, sampledEndLine } from './format.ts';
import { Loader } from './loader.ts';

const running = new AbortController().signal;

/** Dumps 1,001 keys, which take two pages, and calls `between` after the first. */
async function dumpTwoPages(between: (cluster: MiniCluster) => void): Promise<string> {
  const cluster = new MiniCluster();
  cluster.apply([...Array.from({ length: 1_000 }, (_, i) => op.put(`k/${i}`, '')), op.put('k/last', 'old')]);
  const pieces: string[] = [];
  for await (const piece of new Dumper(cluster.client(), {}).pieces(Buffer.from('k/'))) {
    if (pieces.push(piece) === 2) between(cluster);
  }
  return pieces.slice(2).join('');
}

const lastPage = `{"key":"k/last","value":"old"}\n${endLine}\n`;

test('dumps one revision while keys change', async () => {
  expect(await dumpTwoPages((cluster) => cluster.put('k/last', 'new'))).toBe(lastPage);
});

test('ends with the encoding sample if any page is not ASCII', async () => {
  const cluster = new MiniCluster();
  cluster.apply([op.put('a', 'São Paulo'), ...Array.from({ length: 1_000 }, (_, i) => op.put(`k/${i}`, ''))]);
  const pieces: string[] = [];
  for await (const piece of new Dumper(cluster.client(), {}).pieces(Buffer.alloc(0))) pieces.push(piece);
  expect(pieces.slice(2)).toEqual(['{"key":"k/999","value":""}\n', `${sampledEndLine}\n`]);
});

test('writes nothing of a garbled dump from a pipe', async () => {
  const dump = `${formatHeader(2)}\n{"key":"São Paulo","value":""}\n${sampledEndLine}\n`;
  const requests: unknown[] = [];
  const stdin = dump.replace(/[^\n -~]/g, '?');
  const result = await new FakeCluster().run('load --overwrite', { stdin, onRequest: () => requests.push('request') });
  expect(result).toMatchObject({ code: 3, stderr: expect.stringMatching(/line 3: .*garbled.*Nothing was written/s) });
  expect(requests).toEqual([]);
});

test('continues after a compaction only if the unread keys are unchanged', async () => {
  const compactAfter = (key: string) => (cluster: MiniCluster) => {
    cluster.put(key, 'new');
    cluster.compact();
  };
  expect(await dumpTwoPages(compactAfter('other'))).toBe(lastPage);
  await expect(dumpTwoPages(compactAfter('k/last'))).rejects.toMatchObject({ code: 'compacted' });
});

test('omits the keys of a lease that has expired, and keeps those in their last second', async () => {
  const cluster = new MiniCluster();
  cluster.leases.set(1n, 5).set(2n, 5);
  cluster.leftOf = (lease) => (lease === 1n ? -1 : 0);
  cluster.apply([op.put('a', '', { lease: 1n }), op.put('b', '', { lease: 2n })]);
  const dumper = new Dumper(cluster.client(), {});
  let dump = '';
  for await (const piece of dumper.pieces(Buffer.alloc(0))) dump += piece;
  expect(dump).toBe(`${formatHeader(2)}\n{"key":"b","value":"","ttl":1,"lease":"2"}\n${endLine}\n`);
  expect(dumper.counts).toEqual({ dumped: 1, locks: 0, expired: 1 });
});

test('does not take a key for a lock because it ends with a short lease ID', async () => {
  const cluster = new MiniCluster();
  const long = 0x694d7a1c2b3e4f05n;
  cluster.leases.set(7n, 5).set(long, 5);
  cluster.apply([op.put('users/7', 'ada', { lease: 7n }), op.put('lock/694d7a1c2b3e4f05', '', { lease: long })]);
  const dumper = new Dumper(cluster.client(), {});
  let dump = '';
  for await (const piece of dumper.pieces(Buffer.alloc(0))) dump += piece;
  expect(dump).toContain('{"key":"users/7","value":"ada"');
  expect(dumper.counts).toEqual({ dumped: 1, locks: 1, expired: 0 });
});

test('keeps the password prompt out of the dump', async () => {
  const cluster = new FakeCluster()
    .respond(authService.methods.authenticate, AuthenticateResponse.create({ token: 't' }))
    .respond(kvService.methods.range, RangeResponse.create({}));
  const { stdout, stderr } = await cluster.run('dump k --user ann', { stdin: 'secret\n' });
  expect({ stdout, stderr }).toEqual({ stdout: `${formatHeader(0)}\n${endLine}\n`, stderr: 'Password: \n' });
});

function inputOf(keys: readonly string[], expiry: Pick<Entry, 'ttl' | 'lease'> = {}): CheckedInput {
  async function* entries(): ReturnType<CheckedInput['entries']> {
    for (const [i, key] of keys.entries()) {
      yield { key: Buffer.from(key), value: Buffer.from('loaded'), lineNumber: i + 1, ...expiry };
    }
  }
  return { summary: undefined, entries };
}

test('skips the other keys of a lease that expires during the load', async () => {
  const cluster = new MiniCluster();
  const loader = new Loader({ client: cluster.client(), call: {}, overwrites: false });
  await loader.write(inputOf(['record'], { ttl: 5, lease: 'x' }), running, () => {});
  for (const id of cluster.leases.keys()) cluster.endLease(id);
  await loader.write(inputOf(['index'], { ttl: 5, lease: 'x' }), running, () => {});
  expect(cluster.state).toEqual({});
  expect(loader.counts).toEqual({ written: 1, keptLease: 0, expired: 1, derived: 0 });
});

test('does not replace a key that is created after the check', async () => {
  const cluster = new MiniCluster();
  cluster.put('a', 'theirs');
  const loader = new Loader({ client: cluster.client(), call: {}, overwrites: false });
  await expect(loader.write(inputOf(['a']), running, () => {})).rejects.toThrow('line 1: the key already exists');
  expect(cluster.state).toEqual({ a: 'theirs' });
});

test('an interrupted load fails, and says how to complete it', async () => {
  const responses = Array.from({ length: 100 }, () => ({ responseTxn: TxnResponse.create({ succeeded: true }) }));
  const cluster = new FakeCluster().respond(kvService.methods.txn, { responses } as Partial<TxnResponse>);
  const stdin = Array.from({ length: 3_000 }, (_, i) => `{"key":"${i}","value":""}\n`).join('');
  expect(await cluster.run('load --overwrite', { stdin, onRequest: () => cluster.interrupt('SIGINT') })).toMatchObject({
    code: 1,
    stdout: '',
    stderr: expect.stringMatching(/^The load stopped with at least \d+ of 3000 keys written.*--overwrite/),
  });
});
