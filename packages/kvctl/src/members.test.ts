import { createHash } from 'node:crypto';
import {
  authService,
  clusterService,
  kvService,
  leaseService,
  Member,
  maintenanceService,
  ReplicaInfo,
  Status,
} from '@quorate/proto';
import { expect, test } from 'vitest';
import { FakeCluster } from './testing/fake-io.ts';

const { status, moveLeader } = maintenanceService.methods;
const { memberAdd } = clusterService.methods;
const header = { clusterId: 1n, memberId: 7n, revision: 3, raftTerm: 2 };

test('member add prints the startup settings for etcd and for kvd', async () => {
  const member = Member.create({ id: 2n, peerURLs: ['http://b:2380'] });
  const members = [{ ...member, id: 1n, name: 'a', peerURLs: ['http://a:2380'] }, member];
  const { stdout } = await new FakeCluster()
    .respond(memberAdd, { header, member, members })
    .run('member add b --peer-urls http://b:2380');
  const settings = [
    'NAME="b"',
    'INITIAL_CLUSTER="a=http://a:2380,b=http://b:2380"',
    'INITIAL_ADVERTISE_PEER_URLS="http://b:2380"',
    'INITIAL_CLUSTER_STATE="existing"',
  ];
  const lines = stdout.split('\n').filter((line) => /^[A-Z_]+=/.test(line));
  expect(lines).toEqual(['ETCD_', 'KVD_'].flatMap((prefix) => settings.map((line) => prefix + line)));
});

test('endpoint status queries concurrently, prints the responses, and fails for unresponsive endpoints', async () => {
  const cluster = new FakeCluster()
    .respond(status, { header, version: '3.6.0' }, 'b:1')
    .respond(status, { header }, 'd:1');
  const { code, stdout, stderr, tookMs } = await cluster.run('endpoint status --endpoints a:1,b:1,c:1,d:1');
  expect([code, tookMs]).toEqual([1, 5_000]);
  expect(stdout.match(/^.:1/gm)).toEqual(['b:1', 'd:1']);
  for (const dead of ['a:1', 'c:1']) expect(stderr).toContain(`Failed to get the status of endpoint ${dead}`);
});

test('move-leader finds the leader when another member is unresponsive', async () => {
  const leader = { header, leader: header.memberId };
  const cluster = new FakeCluster().respond(status, leader, 'b:1').respond(moveLeader, { header }, 'b:1');
  const { code, stderr, tookMs } = await cluster.run('move-leader 8 --endpoints a:1,b:1');
  expect([code, stderr, tookMs]).toEqual([0, '', 0]);
});

test('move-leader without a leader exits with 128 only if every endpoint responded', async () => {
  const runner = { header, leader: header.memberId + 1n };
  const cluster = new FakeCluster()
    .respond(status, runner, 'a:1')
    .reject(status, Status.PERMISSION_DENIED, 'no', 'b:1');
  const notGiven = (list: string): string => `Error: no leader endpoint given at [${list}]\n`;
  expect(await cluster.run('move-leader 8 --endpoints a:1')).toMatchObject({ code: 128, stderr: notGiven('a:1') });
  const rejected = 'rpc error: code = PermissionDenied desc = no';
  const failed = `Failed to get the status of endpoint b:1 (${rejected})\n`;
  expect(await cluster.run('move-leader 8 --endpoints a:1,b:1')).toMatchObject({
    code: 1,
    stderr: failed + notGiven('a:1 b:1'),
  });
  expect(await cluster.run('move-leader 8 --endpoints b:1')).toMatchObject({
    code: 1,
    stderr: `${failed}Error: ${rejected}\n`,
  });
});

test('snapshot save exits with 5 on any failure', async () => {
  const cluster = new FakeCluster().reject(status, Status.PERMISSION_DENIED, 'no');
  expect(await cluster.run('snapshot save /none/x --endpoints a:1')).toMatchObject({
    code: 5,
    stderr: 'Error: rpc error: code = PermissionDenied desc = no\n',
  });
  expect(await new FakeCluster().run('snapshot save /none/x --user a:b --endpoints a:1')).toMatchObject({ code: 5 });
  cluster.respond(status, { header });
  expect(await cluster.run('snapshot save /none/x --endpoints a:1')).toMatchObject({
    code: 5,
    stderr: expect.stringContaining('could not open /none/x.part'),
  });
});

test.each([
  [Status.UNAVAILABLE, 'etcdserver: request timed out', 'has no quorum or is lagging'],
  [Status.FAILED_PRECONDITION, 'etcdserver: rpc not supported for learner', 'is a learner'],
])('snapshot save needs --allow-stale if a read fails with %i %s', async (code, details, reason) => {
  const blob = Buffer.alloc(512);
  const cluster = new FakeCluster()
    .respond(status, { header, leader: 7n })
    .reject(kvService.methods.range, code, details)
    .parts(maintenanceService.methods.snapshot, [{ blob }, { blob: createHash('sha256').update(blob).digest() }]);
  expect(await cluster.run('snapshot save -')).toMatchObject({
    code: 5,
    stdout: '',
    stderr: expect.stringMatching(`^Error: the member ${reason}, .* pass --allow-stale`),
  });
  const { code: exitCode, stdout } = await cluster.run('snapshot save - --allow-stale');
  expect([exitCode, stdout.length]).toEqual([0, 544]);
});

test.each([
  [Status.UNAVAILABLE, 'etcdserver: request timed out', true],
  [Status.FAILED_PRECONDITION, 'etcdserver: rpc not supported for learner', true],
  [Status.INVALID_ARGUMENT, 'etcdserver: authentication failed, invalid user ID or password', false],
])('snapshot save explains the rescue if the login needs a quorum: %i %s', async (code, details, hasHint) => {
  const { code: exitCode, stderr } = await new FakeCluster()
    .reject(authService.methods.authenticate, code, details)
    .run('snapshot save - --allow-stale --user root:secret');
  expect([exitCode, stderr.includes('Hint: a login with a password needs')]).toEqual([5, hasHint]);
});

test.each([
  [' a:1 , b:1', ['a:1', 'b:1']],
  ['a:1,', ['a:1']],
  [':2379', [':2379']],
])('accepts endpoints written as %j', async (endpoints, requests) => {
  const cluster = new FakeCluster().respond(status, { header });
  const outcome = await cluster.run(['endpoint', 'status', '--endpoints', endpoints]);
  expect([outcome.code, outcome.requests.map(({ endpoint }) => endpoint)]).toEqual([0, requests]);
});

test('lease keep-alive fails and names the endpoint if no member responds', async () => {
  const cluster = new FakeCluster().stream(leaseService.methods.leaseKeepAlive, (_request, stream) =>
    stream.fail(Status.UNAVAILABLE, 'connect ECONNREFUSED'),
  );
  const { code, stderr, tookMs } = await cluster.run('lease keep-alive 1f --endpoints a:1');
  expect([code, tookMs]).toEqual([2, 5_000]);
  expect(stderr).toContain('context deadline exceeded');
});

test('txn accepts input with a byte order mark', async () => {
  const stdin = '\xef\xbb\xbfversion("k") = "0"\n\nput k v\n\n\n';
  const cluster = new FakeCluster().respond(kvService.methods.txn, { succeeded: true });
  expect(await cluster.run('txn', { stdin })).toMatchObject({ code: 0, stderr: '' });
});

test.each(['simple', 'table'])('fleet status escapes control characters in the %s format', async (format) => {
  const replicas = [ReplicaInfo.create({ name: 'a\nb', role: 'voter', zone: '\x1b[2J' })];
  const { stdout } = await new FakeCluster()
    .respond(clusterService.methods.fleetStatus, { header, seats: 1, replicas })
    .run(`fleet status -w ${format}`);
  expect(stdout).toMatch(/a\\x0ab.* \\x1b\[2J/);
});

test.each([
  [1, [{}], ''],
  [3, [{}, {}, {}, { role: 'spare', isDown: true }], ''],
  [5, [{}, {}, {}, {}, { isDown: true, absentMs: 4_000 }], 'voter r4 is down for 4s'],
  [3, [{}, {}, { isLeaving: true }], 'voter r2 is leaving'],
  [3, [{}, {}], '1 of 3 voters is missing'],
  [3, [{}, {}, {}, { role: 'learner' }], 'a handover is in progress'],
])('fleet status fails unless all %i voters are in place: %j', async (seats, states, problem) => {
  const replicas = states.map((state, i) => ReplicaInfo.create({ name: `r${i}`, role: 'voter', ...state }));
  const handover = replicas.some(({ role }) => role === 'learner');
  const { code, stdout, stderr } = await new FakeCluster()
    .respond(clusterService.methods.fleetStatus, { header, seats, replicas, handover })
    .run('fleet status');
  expect([code, stderr]).toEqual(problem === '' ? [0, ''] : [1, `Error: degraded fleet: ${problem}\n`]);
  expect(stdout).toContain('\nr0, voter, running');
});

test('fleet status without a quorum fails, and lists the members that a voter knows', async () => {
  const members = [
    Member.create({ id: 7n, name: 'a', peerURLs: ['http://a:2380'] }),
    Member.create({ id: 8n, name: 'b', peerURLs: ['http://b:2380'] }),
  ];
  const { code, stdout, stderr } = await new FakeCluster()
    .reject(clusterService.methods.fleetStatus, Status.UNAVAILABLE, 'etcdserver: no leader')
    .respond(clusterService.methods.memberList, { header, members })
    .run('fleet status');
  expect([code, stdout]).toEqual([1, '']);
  expect(stderr).toMatch(
    /^Hint: the fleet has no quorum.*\na, voter, responded, 7, http:\/\/a:2380\nb, voter, unknown, 8,/,
  );
  expect(stderr).toMatch(/\nError: context deadline exceeded\n$/);
});

test.each([
  [Status.UNAVAILABLE, /^Hint: no voter responded/],
  [Status.PERMISSION_DENIED, /^Error: /],
])('fleet status claims no lost quorum if all requests fail with status %i', async (code, expected) => {
  const { stderr } = await new FakeCluster()
    .reject(clusterService.methods.fleetStatus, code, 'failed')
    .reject(clusterService.methods.memberList, code, 'failed')
    .run('fleet status');
  expect(stderr).toMatch(expected);
});
