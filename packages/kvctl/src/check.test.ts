import { KeyValue, kvService, maintenanceService, PutRequest, Status } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { FakeCluster } from './testing/fake-io.ts';

const { range, put, deleteRange, compact } = kvService.methods;
const { defragment } = maintenanceService.methods;
const header = { clusterId: 1n, memberId: 2n, revision: 77, raftTerm: 4 };

function cluster(): FakeCluster {
  return new FakeCluster()
    .respond(range, { header })
    .respond(put, { header })
    .respond(deleteRange, { header, deleted: 1 })
    .respond(compact, { header })
    .respond(defragment, {});
}

const metrics = (bytes: number): string => `# HELP x\nprocess_resident_memory_bytes ${bytes}\nother 1\n`;

describe('check perf', () => {
  test('shows a progress line on a terminal and clears it afterward', async () => {
    const { stderr } = await cluster().run('check perf', { isTerminal: true });
    expect(stderr).toContain('\r\x1b[Kperf: 2 s\r\x1b[Kperf: 3 s');
    expect(stderr.endsWith('\r\x1b[K')).toBe(true);
    expect((await cluster().run('check perf')).stderr).toBe('');
  });

  test('sends 150 writes/s for a minute, deletes its keys and passes', async () => {
    const { code, stdout, requests, tookMs } = await cluster().run('check perf');
    expect([code, stdout]).toEqual([
      0,
      'PASS: Throughput is 151 writes/s\nPASS: Slowest request took 0.000000s\nPASS: Stddev is 0.000000s\nPASS\n',
    ]);
    expect(Math.round(tookMs / 1_000)).toBe(60);
    const puts = requests.filter(({ path }) => path === put.path).map(({ request }) => PutRequest.decode(request));
    expect(puts.length).toBe(9_000);
    const prefix = Buffer.from('/etcdctl-check-perf/');
    expect(
      puts.every(({ key, value }) => key.indexOf(prefix) === 0 && key.length === 276 && value.length === 1_024),
    ).toBe(true);
    expect(new Set(puts.map(({ key }) => key.toString('latin1'))).size).toBeGreaterThan(8_990);
    expect(deleteRange.request.decode(requests.at(-1)!.request)).toMatchObject({ key: prefix });
  });

  test('compacts and defragments with --auto-compact and --auto-defrag', async () => {
    const line = 'check perf --auto-compact --auto-defrag --endpoints a:1,b:1';
    const { code, stdout } = await cluster().run(line);
    expect(code).toBe(0);
    expect(stdout).toMatch(
      /^Compacting with revision 77\nCompacted with revision 77\nDefragmenting "a:1"\nDefragmented "a:1"\nDefragmenting "b:1"\nDefragmented "b:1"\nPASS: /,
    );
  });

  test('fails when writes fail, and prints their count', async () => {
    const failing = cluster().reject(put, Status.RESOURCE_EXHAUSTED, 'etcdserver: mvcc: database space exceeded');
    expect(await failing.run('check perf --load s')).toMatchObject({
      code: 1,
      stdout:
        'FAIL: too many errors\nFAIL: ERROR(etcdserver: mvcc: database space exceeded) -> 9000\n' +
        'FAIL: Throughput too low: 1 writes/s\nPASS: Slowest request took 0.000000s\nPASS: Stddev is 0.000000s\nFAIL\n',
      stderr: '',
    });
  });

  test('reports a failed cleanup', async () => {
    const failing = cluster().reject(deleteRange, Status.UNAVAILABLE, 'etcdserver: no leader');
    const { stdout } = await failing.run('check perf');
    expect(stdout).toMatch(/^FAIL: Cleanup failed during key deletion: ERROR\(etcdserver: no leader\)\nPASS: /);
  });

  test('stops on a signal and deletes its keys', async () => {
    const interrupted = cluster();
    const running = interrupted.run('check perf --load m');
    setImmediate(() => setImmediate(() => setImmediate(() => interrupted.interrupt('SIGINT'))));
    const { requests, stdout } = await running;
    expect(requests.length).toBeLessThan(1_000);
    expect(requests.at(-1)!.path).toBe(deleteRange.path);
    expect(stdout).toMatch(/PASS|FAIL/);
  });
});

describe('check consistency', () => {
  test('exits with code 2 if no member responds', async () => {
    expect(await new FakeCluster().run('check consistency')).toMatchObject({
      code: 2,
      stdout: '',
      stderr: expect.stringMatching(/Error: context deadline exceeded\n$/),
    });
  });

  test('rejects a non-empty prefix, and rejects invalid flags before sending a request', async () => {
    const used = new FakeCluster().respond(range, { header, kvs: [KeyValue.create({ key: Buffer.from('/a') })] });
    const { code, stderr, requests } = await used.run('check consistency --prefix /');
    expect([code, stderr]).toEqual([3, `Error: prefix "/" has keys. Delete with 'kvctl del --prefix /' first\n`]);
    expect(requests.map(({ path }) => path)).toEqual([range.path]);
    for (const line of ['--rate 0', '--duration 0s', '--history /nowhere/file', '-w table']) {
      const rejected = await new FakeCluster().run(`check consistency ${line}`);
      expect([rejected.code > 2, rejected.requests]).toEqual([true, []]);
    }
  });
});

describe('check datascale', () => {
  test('reports the increase in member memory', async () => {
    const { code, stdout, requests } = await cluster().run('check datascale', {
      metrics: [metrics(10 * 2 ** 20), metrics(32.5 * 2 ** 20)],
    });
    expect([code, stdout]).toEqual([
      0,
      'Start data scale check for work load [10000 key-value pairs, 1024 bytes per key-value, 50 concurrent clients].\n' +
        'PASS: Approximate system memory used : 22.50 MB.\n',
    ]);
    expect(requests.filter(({ path }) => path === put.path).length).toBe(10_000);
    expect(requests.at(-1)!.path).toBe(deleteRange.path);
  });

  test('fails if the memory metric is unavailable', async () => {
    const failure = 'FAIL: Could not read process_resident_memory_bytes';
    expect(await cluster().run('check datascale', { metrics: ['nothing'] })).toMatchObject({
      code: 1,
      stdout: `could not find: process_resident_memory_bytes\n${failure} before the put operations.\n`,
      stderr: '',
    });
    const { code, stdout, requests } = await cluster().run('check datascale --endpoints a:1', {
      metrics: [metrics(1)],
    });
    expect(code).toBe(1);
    expect(stdout).toMatch(
      /\nfetch error: connect ECONNREFUSED http:\/\/a:1\/metrics\nFAIL: .* after the put operations.\n$/,
    );
    expect(requests.at(-1)!.path).toBe(deleteRange.path);
  });
});

test.each(['perf', 'datascale'])('check %s rejects an unknown load and a non-empty prefix', async (name) => {
  expect(await cluster().run(`check ${name} --load q`)).toMatchObject({
    code: 4,
    stderr: 'Error: unknown load option q\n',
    requests: [],
  });
  const full = cluster().respond(range, { header, kvs: [KeyValue.create({ key: Buffer.from('a') })], count: 1 });
  expect(await full.run(`check ${name} --prefix a --load xLarge`)).toMatchObject({
    code: 3,
    stderr: `Error: prefix "a" has keys. Delete with 'kvctl del --prefix a' first\n`,
  });
});

test.each([
  ['a/', "Delete with 'kvctl --endpoints=b:1 del --prefix a/' first"],
  ['-a b', "Delete with 'kvctl --endpoints=b:1 del --prefix -- '-a b'' first"],
  ['', 'Choose another --prefix'],
])('the advice for the used prefix "%s" deletes nothing else', async (prefix, advice) => {
  const full = cluster().respond(range, { header, kvs: [KeyValue.create({ key: Buffer.from('a') })], count: 1 });
  const { stderr } = await full.run(['check', 'perf', '--endpoints=b:1', `--prefix=${prefix}`]);
  expect(stderr).toBe(`Error: prefix "${prefix}" has keys. ${advice}\n`);
});
