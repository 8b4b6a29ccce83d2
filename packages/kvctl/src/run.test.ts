import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  authService,
  clusterService,
  KeyValue,
  kvService,
  Member,
  maintenanceService,
  PutRequest,
  RangeRequest,
  RangeResponse,
  ResponseHeader,
  Status,
  TxnRequest,
} from '@quorate/proto';
import { describe, expect, onTestFinished, test } from 'vitest';
import { commands } from './commands/index.ts';
import { readOnlyCommands } from './session.ts';
import { FakeCluster } from './testing/fake-io.ts';
import { fromText } from './text/bytes.ts';

const kv = kvService.methods;
const { status, alarm } = maintenanceService.methods;
const header = ResponseHeader.create({ clusterId: 1n, memberId: 2n, revision: 3, raftTerm: 4 });

function cluster(): FakeCluster {
  return new FakeCluster()
    .respond(kv.range, { header })
    .respond(kv.put, { header })
    .respond(kv.deleteRange, { header, deleted: 1 })
    .respond(kv.txn, { header, succeeded: true })
    .respond(alarm, { header });
}

async function putSent(line: string | readonly string[], stdin = ''): Promise<PutRequest> {
  const { requests, stderr } = await cluster().run(line, { stdin });
  expect(stderr).toBe('');
  return PutRequest.decode(requests[0]!.request);
}

async function rangeSent(line: string | readonly string[]): Promise<RangeRequest> {
  const { requests, stderr } = await cluster().run(line);
  expect(stderr).toBe('');
  return RangeRequest.decode(requests[0]!.request);
}

describe('the command line', () => {
  test('accepts flags in any position and any syntax', async () => {
    for (const line of [
      '--hex get k -w json',
      'get -wjson --hex=true k',
      'get k -w=json --hex',
      '-w json --hex=1 -- get k',
    ]) {
      const { code, stdout } = await cluster().run(line);
      expect([line, code, stdout]).toEqual([
        line,
        line.includes('-- get') ? 1 : 0,
        line.includes('-- get') ? '' : '{"header":{"cluster_id":1,"member_id":2,"revision":3,"raft_term":4}}\n',
      ]);
    }
  });

  test('uses the last value of a repeated flag, and concatenates lists', async () => {
    expect(await rangeSent('get k --limit 3 --limit 4 --prefix --prefix=false')).toMatchObject({
      limit: 4,
      rangeEnd: Buffer.alloc(0),
    });
    const { requests } = await cluster().run('endpoint health --endpoints a:1,b:1 --endpoints c:1');
    expect([...new Set(requests.map(({ endpoint }) => endpoint))]).toEqual(['a:1', 'b:1', 'c:1']);
  });

  test('accepts flags before their command', async () => {
    expect(await rangeSent('--limit 3 --prefix get k')).toMatchObject({ limit: 3, rangeEnd: Buffer.from('l') });
  });

  test('accepts unambiguous command abbreviations', async () => {
    expect(await cluster().run('g k')).toMatchObject({ code: 0 });
    expect(await cluster().run('endp hea')).toMatchObject({ code: 0 });
    // These are unambiguous in etcdctl, which has no `verify` or `standby`.
    expect(await cluster().run('v')).toMatchObject({ code: 0, stdout: expect.stringContaining('API version') });
    expect(await cluster().run('s sav a b')).toMatchObject({ stderr: 'Error: snapshot save expects one argument\n' });
    expect(await cluster().run('verif')).toMatchObject({ stderr: expect.not.stringContaining('unknown command') });
    expect(await cluster().run('endpoint h')).toMatchObject({
      code: 1,
      stderr:
        'Error: unknown command "h" for "kvctl endpoint"\n\nDid you mean this?\n\thealth\n\thashkv\n\nRun \'kvctl endpoint --help\' for usage.\n',
    });
  });

  test('treats arguments after -- as positional', async () => {
    expect(await putSent('put -- -k --v')).toMatchObject({ key: Buffer.from('-k'), value: Buffer.from('--v') });
    expect(await putSent('put k -- -v')).toMatchObject({ key: Buffer.from('k'), value: Buffer.from('-v') });
    expect(await putSent(['put', 'k', '--', '--'])).toMatchObject({ value: Buffer.from('--') });
    expect(await putSent('put k -')).toMatchObject({ value: Buffer.from('-') });
  });

  test.each([
    ['get --nope k', 'unknown flag: --nope', 'kvctl get'],
    ['get -q k', "unknown shorthand flag: 'q' in -q", 'kvctl get'],
    ['get k -w', "flag needs an argument: 'w' in -w", 'kvctl get'],
    ['get k --rev', 'flag needs an argument: --rev', 'kvctl get'],
    ['alarm list --prefix', 'unknown flag: --prefix', 'kvctl alarm list'],
    ['--nope', 'unknown flag: --nope', 'kvctl'],
    ['get --prefx k', 'unknown flag: --prefx; did you mean --prefix?', 'kvctl get'],
    ['get --endpoint a:1 k', 'unknown flag: --endpoint; did you mean --endpoints?', 'kvctl get'],
    ['put --prefx k v', 'unknown flag: --prefx', 'kvctl put'],
  ])('rejects %s with a usage hint', async (line, message, path) => {
    expect(await cluster().run(line)).toEqual({
      code: 1,
      stdout: '',
      stderr: `Error: ${message}\nRun '${path} --help' for usage.\n`,
      requests: [],
      spawned: [],
      tookMs: 0,
    });
  });

  test('suggests commands for a typo', async () => {
    const { code, stderr } = await cluster().run('pit k v');
    expect(code).toBe(1);
    expect(stderr).toContain('Error: unknown command "pit" for "kvctl"\n\nDid you mean this?\n\tget\n\tput\n');
  });

  test.each([
    ['delete k', 'del'],
    ['set k v', 'put'],
    ['members', 'member'],
    ['health', 'endpoint health'],
    ['member rm 1', 'remove'],
  ])('suggests a command for %s, and does not run it', async (line, suggestion) => {
    const { code, stderr, requests } = await cluster().run(line);
    expect([code, requests]).toEqual([1, []]);
    expect(stderr).toContain(`Did you mean this?\n\t${suggestion}\n\n`);
  });

  test('prints the version with --version', async () => {
    expect(await cluster().run('--version')).toEqual(await cluster().run('version'));
  });

  test.each([
    'put k hello world',
    'get a b c',
    'watch a b c',
    'watch -i a',
    'role grant-permission r read a b c',
    'role revoke-permission r a b c',
    'endpoint health 127.0.0.1:2379',
    'defrag data',
    'member list a',
    'downgrade cancel 3.5',
  ])('rejects the extra argument in %s, which etcdctl ignores', async (line) => {
    expect(await cluster().run(line)).toMatchObject({ code: 128, stdout: '', requests: [] });
  });

  test('put stops reading at the request limit, which a flag raises', async () => {
    const stdin = 'x'.repeat(2 * 1024 * 1024 + 1);
    const { code, stderr, requests } = await cluster().run('put k', { stdin, endless: true });
    expect([code, requests]).toEqual([1, []]);
    expect(stderr).toMatch(/^Error: the input is larger than the request limit of 2097152 bytes\n/);
    const raised = await cluster().run('put k --max-request-bytes 3000000', { stdin });
    expect(PutRequest.decode(raised.requests[0]!.request).value).toHaveLength(stdin.length);
  });

  test.each([
    ['value("a") = "1" && value("b") = "9"\n\nput k v\n\n\n', 'unexpected text after the value'],
    ['\nput k {"host": "db1"}\n\n\n', 'Put JSON in single quotes'],
    ['\nput title Issue #12\n\n\n', 'quote a value that contains spaces'],
    ['\nput k "{"host":"db1"}"\n\n\n', 'misplaced quote'],
    ['\nget a b c\n\n\n', 'get command needs'],
    ['value("a") = "0"\n\n\nput k v\n\nget a\n\n', 'the input continues'],
    ['\nput k v\n\n\n\nput j v', 'the input continues'],
  ])('txn rejects %j, of which etcdctl drops a part', async (stdin, message) => {
    const { code, stderr, requests } = await cluster().run('txn', { stdin });
    expect([code === 0, requests]).toEqual([false, []]);
    expect(stderr).toContain(message);
  });

  test.each([false, true])('txn accepts trailing comments; the input stays open: %s', async (endless) => {
    const line = endless ? 'txn --interactive' : 'txn';
    const { requests } = await cluster().run(line, { stdin: '\nput k v # why\n\n\n \r\n# done\n', endless });
    expect(String(TxnRequest.decode(requests[0]!.request).success[0]!.requestPut!.value)).toBe('v');
  });

  test('txn sends nothing while a pipe may deliver more input', async () => {
    const { code, stderr, requests } = await cluster().run('txn', { stdin: '\nput k v\n\n\n', endless: true });
    expect([code, requests]).toEqual([3, []]);
    expect(stderr).toContain('Close standard input after the transaction, or pass --interactive');
  });

  test('explains how to recover from a full store, and ends with the error of etcdctl', async () => {
    const message = 'etcdserver: mvcc: database space exceeded';
    const { code, stderr } = await cluster().reject(kv.put, Status.RESOURCE_EXHAUSTED, message).run('put k v');
    expect(code).toBe(1);
    expect(stderr).toMatch(
      new RegExp(`^Hint: .*kvctl alarm disarm\\n.*--auto-compaction-on-nospace\\.\\nError: ${message}\\n$`, 's'),
    );
  });
});

describe('help', () => {
  test.each(['', '--help', '-h', 'help', 'get --help', 'help get', 'get -h --nope', 'alarm', 'help alarm list'])(
    '%j',
    async (line) => {
      const { code, stdout, stderr } = await cluster().run(line);
      expect([code, stderr]).toEqual([0, '']);
      expect(stdout).toMatch(/^Usage: kvctl/);
      expect(stdout).not.toMatch(/--no-|\[options\]/);
    },
  );

  test('shows the command flags, global flags and examples', async () => {
    const { stdout } = await cluster().run('get --help');
    expect(stdout).toContain('Usage: kvctl get [flags] <key> [range_end]');
    expect(stdout).toMatch(/--rev <revision> +revision to read at \(0: latest\)/);
    expect(stdout).toMatch(/-w, --write-out <format>/);
    expect(stdout).toContain('kvctl get --prefix services/ --keys-only');
  });

  test('lists every command under a heading', async () => {
    const { stdout } = await cluster().run('--help');
    for (const { name } of commands) expect(stdout).toMatch(new RegExp(`^  ${name} +\\S`, 'm'));
    expect(stdout).toMatch(/^Keys:\n {2}get [\s\S]*^Cluster:\n {2}endpoint /m);
    expect((await cluster().run('member --help')).stdout).toMatch(/^Commands:\n {2}add /m);
  });

  test('wraps help to the terminal width', async () => {
    for (const line of ['--help', 'get --help', 'put --help', 'txn --help', 'endpoint status --help']) {
      const { stdout } = await cluster().run(line);
      expect(stdout.split('\n').filter((text) => text.length > 120)).toEqual([]);
    }
  });
});

test('version prints both versions without a cluster', async () => {
  expect(await cluster().run('version')).toMatchObject({
    stdout: 'kvctl version: 1.2.3\nAPI version: 3.7\n',
    requests: [],
  });
});

describe('the environment', () => {
  test('sets global flags', async () => {
    const env = { KVCTL_ENDPOINTS: 'x:1', KVCTL_WRITE_OUT: 'json', KVCTL_HEX: 'T', KVCTL_COMMAND_TIMEOUT: '1m' };
    const { requests, stdout, stderr } = await cluster().run('get k', { env });
    expect(requests[0]!.endpoint).toBe('x:1');
    expect(stdout).toMatch(/^\{"header"/);
    expect(stderr).toBe('');
  });

  test('sets the flags of a command group, but not those of a command', async () => {
    const { stderr } = await cluster().run('get k', { env: { KVCTL_PREFIX: 'true' } });
    expect(stderr).toBe('Warning: unrecognized environment variable KVCTL_PREFIX\n');
    const members = cluster().respond(clusterService.methods.memberList, { members: [] });
    const { requests } = await members.run('endpoint health', { env: { KVCTL_CLUSTER: 'true' } });
    expect(requests.map(({ path }) => path)).toEqual(['/etcdserverpb.Cluster/MemberList']);
  });

  test.each([
    [{}, 'missing-directory was not last opened with shared: true'],
    [{ KVCTL_ENDPOINTS: '127.0.0.1:2379' }, '--endpoints is set'],
  ])('uses endpoints if KVCTL_DATA_DIR does not select a member: %o', async (others, reason) => {
    const env = { ...others, KVCTL_DATA_DIR: 'missing-directory' };
    const { code, stderr, requests } = await cluster().run('get k', { env });
    expect([code, stderr, requests.length]).toEqual([0, `Warning: ignoring KVCTL_DATA_DIR, because ${reason}\n`, 1]);
  });

  const hint = '\nHint: KVCTL_DATA_DIR names this directory.';

  test.skipIf(process.platform === 'win32').each([
    ['get k', 'stopped', 2, hint],
    ['put k v', 'unreadable', 1, hint],
    ['get k', 'unreadable', 0, 'Warning: ignoring KVCTL_DATA_DIR, because it cannot be read: '],
  ])('%s, if the directory of KVCTL_DATA_DIR is %s, exits with %d', async (command, name, code, text) => {
    const root = mkdtempSync(join(tmpdir(), 'kvctl-'));
    onTestFinished(() => rmSync(root, { recursive: true }));
    mkdirSync(join(root, 'stopped'));
    writeFileSync(join(root, 'stopped', 'opened-shared'), '');
    // Unlike missing permissions, a link to itself also stops root.
    symlinkSync('unreadable', join(root, 'unreadable'));
    expect(await cluster().run(command, { env: { KVCTL_DATA_DIR: join(root, name) } })).toMatchObject({
      code,
      requests: { length: code === 0 ? 1 : 0 },
      stderr: expect.stringContaining(text),
    });
  });

  test.skipIf(process.platform === 'win32')('asks to start an application only if its socket is stale', async () => {
    const root = mkdtempSync(join(tmpdir(), 'kvctl-'));
    onTestFinished(() => rmSync(root, { recursive: true }));
    mkdirSync(join(root, 'socket.tmp'), { mode: 0o700 });
    const server = createServer().listen(join(root, 'socket.tmp', 'member'));
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    // The fake transport refuses the connection.
    expect(await new FakeCluster().run(['get', 'k', '--data-dir', root])).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^Hint: the application must be running.*\nError: context deadline exceeded\n$/s),
    });
    expect(await new FakeCluster().freeze().run(['get', 'k', '--data-dir', root])).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^Warning: .*no connection within 2000 ms\nError: context deadline exceeded\n$/),
    });
  });

  test('lists only existing commands as read-only', () => {
    const names = commands.flatMap(({ name, commands: inner }) => [name, ...inner.map((one) => `${name} ${one.name}`)]);
    expect(names).toEqual(expect.arrayContaining([...readOnlyCommands]));
  });

  test('rejects a variable whose flag is also set', async () => {
    expect(await cluster().run('get k --hex', { env: { KVCTL_HEX: 'true' } })).toMatchObject({
      code: 1,
      requests: [],
      spawned: [],
      stderr:
        'Error: conflicting environment variable "KVCTL_HEX" is shadowed by corresponding command-line flag ' +
        '(either unset environment variable or disable flag)\n',
    });
  });

  test('rejects an invalid value', async () => {
    expect(await cluster().run('get k', { env: { KVCTL_DIAL_TIMEOUT: 'soon' } })).toMatchObject({
      code: 128,
      stderr:
        'Error: KVCTL_DIAL_TIMEOUT: invalid argument "soon" for "--dial-timeout" flag: time: invalid duration "soon"\n',
    });
  });

  test('ignores variables of other programs', async () => {
    const { stderr } = await cluster().run('get k', { env: { ETCDCTL_API: '3', PATH: '/bin', KVCTL_KEY: '' } });
    expect(stderr).toBe('');
  });

  test('falls back to ETCDCTL_ variables', async () => {
    const env = { ETCDCTL_ENDPOINTS: 'y:1', ETCDCTL_HEX: 'true', ETCDCTL_WRITE_OUT: 'json', KVCTL_WRITE_OUT: 'simple' };
    const one = await cluster().run('get k', { env });
    expect([one.requests[0]!.endpoint, one.stderr]).toEqual(['y:1', '']);
    const { requests, stderr } = await cluster().run('get k --debug --endpoints z:1', { env });
    expect(requests[0]!.endpoint).toBe('z:1');
    const searched = { KVCTL_ENDPOINTS: 'x:1', ETCDCTL_DISCOVERY_SRV: 'example' };
    expect((await cluster().run('get k', { env: searched })).requests[0]!.endpoint).toBe('x:1');
    expect(stderr).toContain('debug: using etcdctl environment variables: ETCDCTL_HEX\n');
    expect(await cluster().run('get k', { env: { ETCDCTL_DIAL_TIMEOUT: 'soon' } })).toMatchObject({ code: 128 });
  });
});

describe('put', () => {
  test('put reads its value from standard input, byte for byte', async () => {
    expect(await putSent('put k', '\xff\x00\n')).toMatchObject({ value: Buffer.from('\xff\x00\n', 'latin1') });
  });

  test('put parses the lease ID as hex', async () => {
    expect(await putSent('put k v --lease 7b')).toMatchObject({ lease: 123n });
    expect(await putSent('put k v --lease=-1')).toMatchObject({ lease: 2n ** 64n - 1n });
  });

  test('put sends no request if the output format is unsupported', async () => {
    expect(await cluster().run('put k v -w table')).toMatchObject({ code: 4, requests: [] });
  });
});

describe('get', () => {
  test('prints a streamed range like a single response', async () => {
    const kvOf = (key: string) => KeyValue.create({ key: Buffer.from(key), value: Buffer.from(key.toUpperCase()) });
    const streamed = cluster().parts(kv.rangeStream, [
      { rangeResponse: RangeResponse.create({ kvs: [kvOf('a'), kvOf('b')] }) },
      { rangeResponse: RangeResponse.create({ header, kvs: [kvOf('c')], count: 9, more: true }) },
    ]);
    expect(await streamed.run('get a z --limit 3 --stream')).toMatchObject({ code: 0, stdout: 'a\nA\nb\nB\nc\nC\n' });
    const { stdout, requests } = await streamed.run('get a z --limit 3 --stream -w fields');
    expect(stdout).toMatch(
      /"Revision" : 3\n(?:.*\n)*"Key" : "a"\n(?:.*\n)*"Key" : "c"\n(?:.*\n)*"More" : true\n"Count" : 9/,
    );
    expect(requests.map(({ path }) => path)).toEqual([kv.range.path, kv.rangeStream.path]);
    expect(RangeRequest.decode(requests[1]!.request)).toMatchObject({ limit: 3, rangeEnd: Buffer.from('z') });
  });

  test('get turns flags into a request', async () => {
    const line = 'get p --prefix --rev 5 --limit 0x10 --order descend --sort-by create --consistency s --keys-only';
    expect(await rangeSent(`${line} --min-mod-rev 1 --max-mod-rev 2 --min-create-rev 3 --max-create-rev 4`)).toEqual(
      RangeRequest.create({
        key: Buffer.from('p'),
        rangeEnd: Buffer.from('q'),
        revision: 5,
        limit: 16,
        sortOrder: 2,
        sortTarget: 2,
        serializable: true,
        keysOnly: true,
        minModRevision: 1,
        maxModRevision: 2,
        minCreateRevision: 3,
        maxCreateRevision: 4,
      }),
    );
  });

  test('get treats a negative revision as none, as etcdctl does', async () => {
    expect(await rangeSent('get k --rev -5')).toMatchObject({ revision: 0 });
  });
});

describe('del', () => {
  const warning =
    'Warning: Keys between "a" and "c\\n" will be deleted. Please interrupt the command within next 2 seconds to ' +
    'cancel. You can provide `--range` flag to avoid the delay.\n';

  test('del warns and waits two seconds before deleting a range', async () => {
    const { stderr, requests } = await cluster().run(['del', 'a', 'c\n']);
    expect(stderr).toBe(warning);
    expect(requests[0]!.atMs).toBe(2_000);
  });

  test.each(['--prefix', '--from-key'])(
    'del %s warns and waits before deleting all keys, except with --range',
    async (flag) => {
      const { stderr, requests } = await cluster().run(['del', flag, '']);
      expect([stderr, requests[0]!.atMs]).toEqual([warning.replace(/Keys between .* will/, 'All keys will'), 2_000]);
      expect(await cluster().run(['del', flag, '', '--range'])).toMatchObject({ code: 0, stderr: '', tookMs: 0 });
    },
  );

  test('del does not wait with --range, or for a single key or a prefix', async () => {
    for (const line of ['del a c --range', 'del a', 'del a --prefix', 'del a --from-key']) {
      expect(await cluster().run(line)).toMatchObject({ code: 0, stderr: '', tookMs: 0 });
    }
  });
});

describe('txn', () => {
  test('txn sends the parsed comparisons and requests', async () => {
    const stdin = 'mod("k") > "0"\n\nput --lease 1 k "v w"\n\ndel k --prefix\nget k x\n\n';
    const { requests, stdout } = await cluster().run('txn', { stdin });
    const { compare, success, failure } = TxnRequest.decode(requests[0]!.request);
    expect(stdout).toBe('SUCCESS\n');
    expect(compare).toHaveLength(1);
    expect(success[0]!.requestPut).toMatchObject({ lease: 1n, value: Buffer.from('v w') });
    expect(failure[0]!.requestDeleteRange).toMatchObject({ rangeEnd: Buffer.from('l') });
    expect(failure[1]!.requestRange).toMatchObject({ rangeEnd: Buffer.from('x') });
  });

  test('txn preserves invalid UTF-8 and non-ASCII whitespace bytes', async () => {
    const { requests } = await cluster().run('txn', { stdin: `\nput k\xff ${fromText('à')}\n\n\n` });
    expect(TxnRequest.decode(requests[0]!.request).success[0]!.requestPut).toMatchObject({
      key: Buffer.from('k\xff', 'latin1'),
      value: Buffer.from('à'),
    });
  });

  test.each([
    ['', 'the empty line that terminates the comparisons'],
    ['\nput k v', 'the empty line that terminates the success requests'],
    ['\nput k v\n\nget k\n', 'the empty line that terminates the failure requests'],
    ['\rput k v\r\r\r', 'The lines end with CR'],
  ])('txn explains the incomplete input %j, and sends nothing', async (stdin, cause) => {
    const { code, stderr, requests } = await cluster().run('txn', { stdin });
    expect({ code, requests }).toEqual({ code: 3, requests: [] });
    expect(stderr).toMatch(new RegExp(`^Error: EOF\n.*${cause}`));
  });

  test('txn rejects --help in a request line', async () => {
    expect(await cluster().run('txn', { stdin: '\nget --help\n\n\n' })).toMatchObject({
      code: 3,
      stderr: 'Error: invalid txn request: get --help\n',
      stdout: '',
    });
  });
});

describe('endpoints', () => {
  test('prints the refused endpoint and the reason before the error', async () => {
    const { code, stdout, stderr, tookMs } = await new FakeCluster().run('get k --endpoints a:1 --command-timeout 10s');
    expect([code, stdout, tookMs]).toEqual([1, '', 10_000]);
    expect(stderr).toBe('Warning: endpoint a:1: connect ECONNREFUSED a:1\nError: context deadline exceeded\n');
  });

  test.each([
    [0n, 'Warning: the cluster has no leader; a:1 is reachable but has no leader\n'],
    [2n, ''],
  ])('explains a timeout if the leader is %s', async (leader, warning) => {
    const outcome = await new FakeCluster()
      .reject(kv.put, Status.DEADLINE_EXCEEDED, 'context deadline exceeded')
      .respond(status, { header, leader })
      .run('put k v --endpoints a:1');
    expect(outcome).toMatchObject({ code: 1, stderr: `${warning}Error: context deadline exceeded\n` });
  });

  test('says that a login timed out for lack of a leader', async () => {
    const outcome = await new FakeCluster()
      .reject(authService.methods.authenticate, Status.DEADLINE_EXCEEDED, 'context deadline exceeded')
      .reject(clusterService.methods.memberList, Status.UNAVAILABLE, 'etcdserver: no leader')
      .run('get k --endpoints a:1 --user ada:secret');
    const stderr = 'Warning: endpoint a:1 has no leader\nError: context deadline exceeded\n';
    expect(outcome).toMatchObject({ code: 2, stderr });
  });

  test('rejects a malformed endpoint immediately', async () => {
    expect(await cluster().run('get k --endpoints nowhere')).toMatchObject({
      code: 2,
      stderr: 'Error: invalid endpoint "nowhere": expected host:port\n',
    });
  });

  test('discovers endpoints through DNS SRV records', async () => {
    const srv = {
      '_etcd-client-ssl._tcp.example': [['a.example.', 1]],
      '_etcd-client-blue._tcp.example': [['b.example', 2]],
    } as const;
    const { requests } = await cluster().run('get k -d example', { srv });
    expect(requests[0]!.endpoint).toBe('https://a.example:1');
    const blue = 'get k --discovery-srv=example --discovery-srv-name blue';
    expect((await cluster().run(blue, { srv })).requests[0]!.endpoint).toBe('http://b.example:2');
    expect(await cluster().run(`${blue} --insecure-discovery=false`, { srv })).toMatchObject({
      code: 2,
      stderr: 'ignoring discovered insecure endpoint "http://b.example:2"\nError: etcdclient: no available endpoints\n',
    });
    expect(await cluster().run('get k -d other', { srv })).toMatchObject({
      code: 1,
      stderr:
        'Error: dns lookup errors: querySrv ENOTFOUND _etcd-client-ssl._tcp.other and ' +
        'querySrv ENOTFOUND _etcd-client._tcp.other\n',
    });
  });

  test('rejects an empty endpoint list', async () => {
    expect(await cluster().run(['get', 'k', '--endpoints', ''])).toMatchObject({
      code: 2,
      stderr: 'Error: etcdclient: no available endpoints\n',
    });
  });

  test('status prints responsive endpoints and reports the others', async () => {
    const half = new FakeCluster().respond(status, { header, version: '3.6.0', leader: 2n }, 'b:1');
    const { code, stdout, stderr } = await half.run('endpoint status --endpoints a:1,b:1 --command-timeout 1s');
    expect(code).toBe(1);
    expect(stdout).toMatch(/^b:1, 2, 3\.6\.0, .*, true, .*\n$/);
    expect(stderr).toBe(
      'Warning: endpoint a:1: connect ECONNREFUSED a:1\nFailed to get the status of endpoint a:1 (context deadline exceeded)\n',
    );
  });

  test('health performs a read and lists alarms', async () => {
    const { requests, stdout } = await cluster().run('endpoint health');
    expect(requests.map(({ path }) => path)).toEqual(['/etcdserverpb.KV/Range', '/etcdserverpb.Maintenance/Alarm']);
    expect(RangeRequest.decode(requests[0]!.request)).toMatchObject({
      key: Buffer.from('health'),
      serializable: false,
    });
    expect(stdout).toBe('127.0.0.1:2379 is healthy: successfully committed proposal: took = 0s\n');
  });

  test('treats a permission error as healthy, and an alarm or a failed alarm list as unhealthy', async () => {
    const denied = cluster().reject(kv.range, Status.PERMISSION_DENIED, 'etcdserver: permission denied');
    expect(await denied.run('endpoint health')).toMatchObject({ code: 0 });
    const alarms = [
      { memberID: 1n, alarm: 1 },
      { memberID: 2n, alarm: 2 },
    ];
    expect(await cluster().respond(alarm, { alarms }).run('endpoint health')).toMatchObject({
      code: 1,
      stderr:
        '127.0.0.1:2379 is unhealthy: failed to commit proposal: Active Alarm(s): NOSPACE CORRUPT \nError: unhealthy cluster\n',
    });
    const silent = new FakeCluster().respond(kv.range, { header });
    expect((await silent.run('endpoint health')).stderr).toContain('Unable to fetch the alarm list\n');
  });

  test('--cluster takes the endpoints from the member list', async () => {
    const members = [
      Member.create({ id: 1n, name: 'a', clientURLs: ['http://a:1', 'http://a:2'] }),
      Member.create({ id: 2n }),
    ];
    const both = cluster().respond(clusterService.methods.memberList, { members }).respond(status, { header });
    const { stdout, stderr } = await both.run('endpoint status --cluster --endpoints b:1');
    expect(stderr).toBe('');
    expect(stdout.match(/^http:\S+/gm)).toEqual(['http://a:1,', 'http://a:2,']);
  });

  test.each(['endpoint status', 'defrag'])('%s --cluster warns of skipped members', async (line) => {
    const members = [Member.create({ id: 1n, name: 'embedded' })];
    const fleet = cluster().respond(clusterService.methods.memberList, { members });
    const { code, stderr } = await fleet.run(`${line} --cluster`);
    expect([code, stderr]).toEqual([0, expect.stringContaining('skips members without client URLs (1 of 1)')]);
  });

  test.each([
    [{ name: 'b', clientURLs: ['http://b:1'] }, undefined],
    [{ isLearner: true }, undefined],
    [{}, '2 has not started'],
    [{ name: 'b' }, 'b has no client URL'],
    [{ name: 'b', clientURLs: ['http://a:1'] }, 'another member responded at the client URL of b'],
  ])('health --cluster requires a response from every voter: %j', async (second, reason) => {
    const members = [
      { id: 1n, name: 'a', clientURLs: ['http://a:1'] },
      { id: 2n, ...second },
    ].map((one) => Member.create(one));
    const { code, stderr } = await cluster()
      .respond(clusterService.methods.memberList, { header: { ...header, memberId: 1n }, members })
      .respond(kv.range, { header }, 'http://a:1')
      .respond(alarm, {}, 'http://a:1')
      .reject(kv.range, Status.PERMISSION_DENIED, 'etcdserver: permission denied', 'http://b:1')
      .respond(alarm, {}, 'http://b:1')
      .respond(clusterService.methods.memberList, { header: { ...header, memberId: 2n }, members }, 'http://b:1')
      .run('endpoint health --cluster');
    expect([code, /^Error: cannot check every voter: (.*)/m.exec(stderr)?.[1]]).toEqual([reason ? 1 : 0, reason]);
  });

  test('health --cluster identifies a member of etcd 3.4 that denies the read', async () => {
    const members = [Member.create({ id: 1n, name: 'a', clientURLs: ['http://a:1'] })];
    const { code, stderr } = await cluster()
      .respond(clusterService.methods.memberList, { header: { ...header, memberId: 1n }, members })
      .reject(kv.range, Status.PERMISSION_DENIED, 'etcdserver: permission denied')
      .respond(alarm, {})
      .run('endpoint health --cluster');
    expect([code, stderr]).toEqual([0, '']);
  });

  test('defrag warns that --cluster does not apply to a data directory', async () => {
    const { stderr } = await cluster().run('defrag --cluster --data-dir /dev/null/data');
    expect(stderr).toMatch(/^Warning: --cluster has no effect with --data-dir/);
  });

  test('--cluster fails if the member list is unavailable', async () => {
    expect(await new FakeCluster().run('endpoint status --cluster --command-timeout 1s')).toMatchObject({
      code: 1,
      stderr:
        'Warning: endpoint 127.0.0.1:2379: connect ECONNREFUSED 127.0.0.1:2379\n' +
        'Error: failed to fetch endpoints from etcd cluster member list: context deadline exceeded\n',
    });
  });
});

describe('TLS files', () => {
  test.each([
    [['get', 'k', '--cert', ''], 'empty string is passed to --cert option'],
    [['get', 'k', '--cacert', '/none'], 'open /none: no such file or directory'],
    [['get', 'k', '--cert', '/none'], 'KeyFile and CertFile must both be present[key: , cert: /none]'],
  ])('%j', async (line, message) => {
    expect(await cluster().run(line)).toMatchObject({ code: 128, stderr: `Error: ${message}\n`, requests: [] });
  });

  test('warns about a CA file without certificates', async () => {
    expect(await cluster().run('get k --cacert empty.pem', { files: { 'empty.pem': '' } })).toMatchObject({
      code: 0,
      stderr: 'Warning: empty.pem contains no PEM certificate, so no server certificate can be verified\n',
    });
  });
});

describe('--debug', () => {
  test('--debug prints the flags as environment variables, and the client log', async () => {
    const { stderr } = await new FakeCluster().run('get k --debug --endpoints a:1,b:1 --command-timeout 1s');
    expect(stderr).toContain('KVCTL_COMMAND_TIMEOUT=1s\nKVCTL_DATA_DIR=\nKVCTL_DEBUG=true\nKVCTL_DIAL_TIMEOUT=2s\n');
    expect(stderr).toContain('\nKVCTL_ENDPOINTS=[a:1,b:1]\n');
    expect(stderr).toContain('debug: endpoint failed endpoint=a:1 error=RpcError: connect ECONNREFUSED a:1\n');
  });
});

test('prints an unknown error in the Go gRPC format', async () => {
  const odd = cluster().reject(kv.put, Status.INTERNAL, 'boom é');
  expect(await odd.run('put k v')).toMatchObject({
    code: 1,
    stderr: fromText('Error: rpc error: code = Internal desc = boom é\n'),
  });
});
