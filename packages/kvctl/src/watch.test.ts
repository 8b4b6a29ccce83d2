import { Event, EventEventType, KeyValue, Status, WatchRequest, watchService } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { FakeCluster, type Outcome, type RunOptions } from './testing/fake-io.ts';
import type { StreamScript } from './testing/fake-stream.ts';

const { watch } = watchService.methods;
type Script = StreamScript<Parameters<typeof watch.request.encode>[0], Parameters<typeof watch.response.encode>[0]>;

const header = { clusterId: 1n, memberId: 2n, revision: 9, raftTerm: 4 };
const a = KeyValue.create({
  key: Buffer.from('a'),
  createRevision: 7,
  modRevision: 8,
  version: 2,
  value: Buffer.from('v\xff', 'latin1'),
});
const put = Event.create({
  type: EventEventType.PUT,
  kv: a,
  prevKv: KeyValue.create({ ...a, value: Buffer.from('old') }),
});
const del = Event.create({
  type: EventEventType.DELETE,
  kv: KeyValue.create({ key: Buffer.from('a"'), modRevision: 9 }),
});

/** Each watch receives these two events, and is then canceled by the server. */
const twoEvents: Script = ({ createRequest }, serverStream) => {
  if (createRequest === undefined) return;
  serverStream.send({ header, watchId: 0n, created: true });
  serverStream.send({ header, watchId: 0n, events: [put, del] });
  serverStream.send({ header: { ...header, revision: 0 }, watchId: 0n, canceled: true, compactRevision: 5 });
};

function run(line: string, script: Script = twoEvents, runOptions?: RunOptions): Promise<Outcome> {
  return new FakeCluster().stream(watch, script).run(line, runOptions);
}

/** Returns the requests of a watch that is canceled immediately. */
async function requested(line: string, runOptions?: RunOptions): Promise<readonly WatchRequest[]> {
  const requests: WatchRequest[] = [];
  await run(
    line,
    (request, serverStream) => {
      if (request.createRequest === undefined) return;
      requests.push(request);
      const rejection = 'etcdserver: mvcc: required revision has been compacted';
      serverStream.send({ header, watchId: -1n, created: true, canceled: true, cancelReason: rejection });
    },
    runOptions,
  );
  return requests;
}

const canceled = 'watch was canceled (etcdserver: mvcc: required revision has been compacted)\n';
const ended = `${canceled}Error: watch is canceled by the server\n`;

describe('event output', () => {
  test.each([
    ['simple', 'PUT\na\nold\na\nv\xff\nDELETE\na"\n\n'],
    [
      'json',
      '{"Header":{"cluster_id":1,"member_id":2,"revision":9,"raft_term":4},"Events":[' +
        '{"kv":{"key":"YQ==","create_revision":7,"mod_revision":8,"version":2,"value":"dv8="},' +
        '"prev_kv":{"key":"YQ==","create_revision":7,"mod_revision":8,"version":2,"value":"b2xk"}},' +
        '{"type":1,"kv":{"key":"YSI=","mod_revision":9}}],"CompactRevision":0,"Canceled":false,"Created":false,"CancelReason":""}\n',
    ],
    [
      'fields',
      '"ClusterID" : 1\n"MemberID" : 2\n"Revision" : 9\n"RaftTerm" : 4\n"Type" : PUT\n' +
        '"PrevKey" : "a"\n"PrevCreateRevision" : 7\n"PrevModRevision" : 8\n"PrevVersion" : 2\n"PrevValue" : "old"\n"PrevLease" : 0\n' +
        '"Key" : "a"\n"CreateRevision" : 7\n"ModRevision" : 8\n"Version" : 2\n"Value" : "v\\xff"\n"Lease" : 0\n' +
        '"Type" : DELETE\n"Key" : "a\\""\n"CreateRevision" : 0\n"ModRevision" : 9\n"Version" : 0\n"Value" : ""\n"Lease" : 0\n',
    ],
    ['simple --hex', 'PUT\n\\x61\n\\x6f\\x6c\\x64\n\\x61\n\\x76\\xff\nDELETE\n\\x61\\x22\n\n'],
  ])('prints events with -w %s', async (format, shown) => {
    const { code, stdout, stderr } = await run(`watch a --prev-kv -w ${format}`);
    expect([code, stderr]).toEqual([5, ended]);
    expect(stdout.slice(0, shown.length)).toBe(shown);
  });

  test('prints events as protobuf', async () => {
    const { stdout } = await run('watch a -w protobuf');
    const expected = watch.response.encode(watch.response.create({ header, events: [put, del] }));
    expect(stdout.slice(0, expected.length)).toBe(expected.toString('latin1'));
  });

  test('prints a progress notification as a response without events', async () => {
    const progress: Script = (request, serverStream) => {
      if (request.createRequest === undefined) return;
      expect(request.createRequest.progressNotify).toBe(true);
      serverStream.send({ header, watchId: 0n, created: true });
      serverStream.send({ header, watchId: 0n });
      serverStream.send({ header, watchId: 0n, canceled: true, compactRevision: 5 });
    };
    expect((await run('watch a --progress-notify', progress)).stdout).toBe('progress notify: 9\n');
    expect((await run('watch a --progress-notify -w json', progress)).stdout).toMatch(
      /^progress notify: 9\n\{"Header":\{.*"revision":9.*\},"Events":\[\],"CompactRevision":0,"Canceled":false,"Created":false,"CancelReason":""\}\n/,
    );
  });

  test('prints the header and compact revision when a watch is compacted', async () => {
    const { stdout } = await run('watch a -w json');
    expect(stdout.split('\n')[1]).toBe(
      '{"Header":{"cluster_id":1,"member_id":2,"raft_term":4},"Events":[],"CompactRevision":5,"Canceled":true,"Created":false,"CancelReason":""}',
    );
  });

  test('prints the reason and exits with 5 if the watch cannot be created', async () => {
    const reject: Script = (_, serverStream) =>
      serverStream.send({
        header,
        watchId: -1n,
        created: true,
        canceled: true,
        cancelReason: 'etcdserver: permission denied',
      });
    expect(await run('watch a', reject)).toMatchObject({
      code: 5,
      stderr: 'watch was canceled (etcdserver: permission denied)\nError: watch is canceled by the server\n',
    });
  });
});

test('resumes at the next revision after losing a member', async () => {
  const starts: number[] = [];
  const { stdout, code } = await run('watch a --rev 3 --endpoints x:1,y:1', ({ createRequest }, serverStream) => {
    if (createRequest === undefined) return;
    starts.push(createRequest.startRevision);
    serverStream.send({ header, watchId: 0n, created: true });
    if (serverStream.stream === 1) {
      serverStream.send({ header: { ...header, revision: 8 }, watchId: 0n, events: [put] });
      serverStream.fail(Status.UNAVAILABLE, 'connection lost');
      return;
    }
    serverStream.send({ header, watchId: 0n, events: [del] });
    serverStream.send({ header, watchId: 0n, canceled: true, compactRevision: 5 });
  });
  expect(starts).toEqual([3, 9]);
  expect([code, stdout]).toEqual([5, 'PUT\na\nold\na\nv\xff\nDELETE\na"\n\n']);
});

test.each([
  ['watch a --rev 3', [3, 9, 9]],
  // The watch started after revision 9, so it must resume there to cover the time without a leader.
  ['watch a', [0, 10, 10]],
])('%s resumes at the same revision after a period without a leader', async (line, expected) => {
  const starts: number[] = [];
  const { stdout, stderr, code } = await run(line, ({ createRequest }, serverStream) => {
    if (createRequest === undefined) return;
    starts.push(createRequest.startRevision);
    if (serverStream.stream !== 2) serverStream.send({ header, watchId: 0n, created: true });
    if (serverStream.stream === 1 && createRequest.startRevision > 0) {
      serverStream.send({ header: { ...header, revision: 8 }, watchId: 0n, events: [put] });
    }
    if (serverStream.stream < 3) serverStream.fail(Status.UNAVAILABLE, 'etcdserver: no leader');
    else serverStream.send({ header, watchId: 0n, canceled: true, compactRevision: 5 });
  });
  expect(starts).toEqual(expected);
  expect([code, stdout]).toEqual([5, expected[0] === 0 ? '' : 'PUT\na\nold\na\nv\xff\n']);
  expect(stderr).toBe(`Warning: no endpoint has a leader; the watch will resume when one is elected\n${ended}`);
});

describe('watch range', () => {
  test.each([
    ['watch a', { key: 'a', rangeEnd: '' }],
    ['watch a b', { key: 'a', rangeEnd: 'b' }],
    ['watch a --prefix', { key: 'a', rangeEnd: 'b' }],
    ['watch a b -- sh c', { key: 'a', rangeEnd: 'b' }],
    ['watch --rev 7 a --prev-kv', { key: 'a', startRevision: 7, prevKv: true }],
    ['watch a --rev=-7', { key: 'a', startRevision: -7 }],
  ])('%s', async (line, expected) => {
    const [{ createRequest } = WatchRequest.create()] = await requested(line);
    const { key, rangeEnd, ...rest } = createRequest!;
    expect({ ...rest, key: String(key), rangeEnd: String(rangeEnd) }).toMatchObject(expected);
  });

  test('reads the key from the environment', async () => {
    const env = { KVCTL_WATCH_KEY: 'k', KVCTL_WATCH_RANGE_END: 'l' };
    for (const line of ['watch', 'watch -- sh c']) {
      const [first] = await requested(line, { env });
      expect(first!.createRequest).toMatchObject({ key: Buffer.from('k'), rangeEnd: Buffer.from('l') });
    }
  });

  const conflict = 'bad number of arguments (found conflicting environment key)';
  test.each([
    ['watch', {}, 128, 'bad number of arguments'],
    ['watch --rev 1', {}, 128, 'bad number of arguments'],
    ['watch -- sh', {}, 128, 'bad number of arguments'],
    ['watch a --', {}, 128, 'bad number of arguments (found separator --, but no commands)'],
    ['watch a b --prefix', {}, 128, '`range_end` and `--prefix` are mutually exclusive'],
    ['watch a', { KVCTL_WATCH_KEY: 'k' }, 128, conflict],
    ['watch a -- sh', { KVCTL_WATCH_KEY: 'k' }, 128, conflict],
    ['watch', { KVCTL_WATCH_RANGE_END: 'l' }, 128, 'KVCTL_WATCH_KEY is empty but got KVCTL_WATCH_RANGE_END="l"'],
    ['watch a -w table', {}, 4, 'table not supported as output format'],
    ['watch -i -w table', {}, 4, 'table not supported as output format'],
  ])('rejects %s %j', async (line, env, code, message) => {
    expect(await run(line, twoEvents, { env })).toMatchObject({ code, stderr: `Error: ${message}\n`, stdout: '' });
  });
});

describe('the event command', () => {
  test('receives the event in environment variables, with quoted values', async () => {
    const { spawned, code } = await run('watch a -- prog x -y --rev');
    expect(code).toBe(5);
    expect(spawned.map(({ words }) => words)).toEqual(new Array(2).fill(['prog', 'x', '-y', '--rev']));
    expect(spawned.map(({ env }) => env)).toEqual([
      {
        ETCD_WATCH_REVISION: '9',
        ETCD_WATCH_EVENT_TYPE: '"PUT"',
        ETCD_WATCH_KEY: '"a"',
        ETCD_WATCH_VALUE: '"v\\xff"',
      },
      { ETCD_WATCH_REVISION: '9', ETCD_WATCH_EVENT_TYPE: '"DELETE"', ETCD_WATCH_KEY: '"a\\""', ETCD_WATCH_VALUE: '""' },
    ]);
  });

  test('runs sequentially', async () => {
    let running = 0;
    const { spawned } = await run('watch a -- prog', twoEvents, {
      child: async () => {
        running += 1;
        expect(running).toBe(1);
        await new Promise((resolve) => setImmediate(resolve));
        running -= 1;
        return { at: 'exit', code: 0 };
      },
    });
    expect(spawned).toHaveLength(2);
  });

  test('stops the watch when it fails', async () => {
    const { code, stderr, spawned } = await run('watch a -- prog "x', twoEvents, {
      child: () => ({ at: 'exit', code: 3 }),
    });
    expect([code, stderr, spawned.length]).toEqual([1, 'command ["prog" "\\"x"] error (exit status 3)\n', 1]);
  });
});

describe('interactive mode', () => {
  const interactive = (...lines: string[]): Promise<Outcome> =>
    run('watch -i', twoEvents, { stdin: lines.map((line) => `${line}\n`).join('') });
  const eof = 'Error: error reading watch request line: EOF\n';

  test('runs watches concurrently until the input ends', async () => {
    const keys: string[] = [];
    const cluster = new FakeCluster().stream(watch, ({ createRequest, progressRequest }, serverStream) => {
      if (createRequest !== undefined) {
        const watchId = BigInt(keys.length);
        keys.push(
          `${createRequest.key} ${createRequest.rangeEnd} ${createRequest.startRevision} ${createRequest.prevKv}`,
        );
        serverStream.send({ header, watchId, created: true });
      }
      if (progressRequest !== undefined) serverStream.send({ header, watchId: -1n });
    });
    const stdin = 'watch a\nwatch "b" --prefix --rev 3\n watch --prev-kv c d -- sh\nprogress\n';
    const { code, stderr } = await cluster.run('watch -i --prefix --rev 99', { stdin });
    expect([code, stderr]).toEqual([3, eof]);
    expect(keys).toEqual(['a  0 false', 'b c 3 false', 'c d 0 true']);
  });

  test.each([
    ['nonsense a', 'Invalid command nonsense a (only support watch)\n', 3],
    ['', 'Invalid command:  (watch and progress supported)\n', 3],
    ['watch', 'Invalid command watch (command type or key is not provided)\n', 3],
    [
      'watch a b --prefix',
      'Invalid command watch a b --prefix (`range_end` and `--prefix` are mutually exclusive)\n',
      3,
    ],
    ['watch -- sh', 'Invalid command watch -- sh (bad number of arguments)\n', 3],
    ['watch --rev 3', 'Error: bad number of arguments\n', 128],
    ['watch --', 'Error: bad number of arguments (found separator --, but no commands)\n', 128],
    ['watch a --nope', 'Error: unknown flag: --nope\n', 128],
    ['watch a -w json', "Error: unknown shorthand flag: 'w' in -w\n", 128],
    ['watch a --help', 'Error: pflag: help requested\n', 128],
  ])('rejects %j', async (line, message, code) => {
    expect(await interactive(line)).toMatchObject({ code, stderr: code === 3 ? message + eof : message });
  });

  test('reads the key from the environment', async () => {
    const requests = await requested('watch -i', { env: { KVCTL_WATCH_KEY: 'k' }, stdin: 'watch --rev 2\n' });
    expect(requests[0]!.createRequest).toMatchObject({ key: Buffer.from('k'), startRevision: 2 });
  });

  test('stops all watches when a command fails', async () => {
    const outcome = new FakeCluster().stream(watch, twoEvents).run('watch -i', {
      stdin: 'watch a -- prog\n',
      endless: true,
      child: () => ({ at: 'signal', signal: 'SIGKILL' }),
    });
    expect(await outcome).toMatchObject({ code: 1, stderr: 'command ["prog"] error (signal: killed)\n' });
  });
});
