/**
 * Restores snapshots taken under load into new clusters. Nothing may be lost or added, and corrupt
 * files are rejected.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Server, ServerCredentials, type ServerWritableStream } from '@grpc/grpc-js';
import { kvService, maintenanceService, RangeResponse, SnapshotResponse, StatusResponse } from '@quorate/proto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  expectState,
  History,
  keepHistory,
  kvctl,
  putLeased,
  restoreCluster,
  revisionOf,
  Writers,
} from '../../support/backup/backup-scenario.ts';
import { runCommand, runKvctl, runKvctlHere } from '../../support/cli/kvctl.ts';
import { RawClient } from '../../support/clients/raw-client.ts';
import { installedEtcds, needsEtcd } from '../../support/servers/etcd-process.ts';
import { calm, KvdCluster, kvctlProgram, waitFor } from '../../support/servers/kvd-process.ts';

const writers = 4;
const callsBefore = 400;
const etcdctl = installedEtcds()[0]?.etcdctl;

const directory = mkdtempSync(join(tmpdir(), 'kvd-restore-'));
const open: (() => unknown)[] = [() => rmSync(directory, { recursive: true })];
const history = new History();
let lease = '';
/** A snapshot, with its revision and the source cluster's hash at that revision. */
interface Saved {
  readonly file: string;
  readonly revision: number;
  readonly hash: number;
}
let byKvctl: Saved;
let byEtcdctl: Saved | undefined;

beforeAll(async () => {
  const cluster = await KvdCluster.start(3, calm);
  open.push(() => cluster.close());
  const clients = Array.from({ length: writers }, (_, i) => new RawClient(cluster.endpoints[i % 3]!));
  open.push(() => clients.map((client) => client.close()));
  const [first] = clients as [RawClient];
  lease = /lease (\w+) granted/.exec(await kvctl(['lease', 'grant', '3600'], cluster.endpoints[0]!))![1]!;
  await putLeased(first, history, 'leased', BigInt(`0x${lease}`));
  const load = new Writers(clients, history, 'w');
  const busy = async (): Promise<void> => {
    const goal = load.calls + callsBefore;
    await waitFor('writes', 60_000, async () => (load.calls >= goal ? true : undefined));
  };
  await busy();
  const file = join(directory, 'kvctl.db');
  const said = await kvctl(['snapshot', 'save', file], cluster.endpoints[0]!);
  expect(said).toBe(`Snapshot saved at ${file}\nServer version 3.6.0\n`);
  await busy();
  const file2 = join(directory, 'etcdctl.db');
  if (etcdctl !== undefined) {
    const args = ['--endpoints', cluster.endpoints[1]!, 'snapshot', 'save', file2];
    expect(await runCommand(etcdctl, args, { env: { ETCDCTL_API: '3' } })).toMatchObject({ code: 0 });
  }
  await busy();
  await load.stop();
  const savedAs = async (path: string): Promise<Saved> => {
    const revision = await revisionOf(path);
    expect(revision).toBeGreaterThan(callsBefore / 2);
    expect(revision).toBeLessThan(history.lastRevision);
    return { file: path, revision, hash: (await first.hashKv(revision)).hash };
  };
  byKvctl = await savedAs(file);
  if (etcdctl !== undefined) byEtcdctl = await savedAs(file2);
});

afterAll(async () => {
  for (const close of open.splice(0).reverse()) await close();
});

/** Restores a cluster from `file`, and connects a client to each member. */
async function restored(
  file: string,
  size: number,
  more: readonly string[] = [],
): Promise<{ cluster: KvdCluster; clients: readonly RawClient[] }> {
  const cluster = await KvdCluster.create(size);
  open.push(() => cluster.close());
  await restoreCluster(file, cluster, more);
  const clients = cluster.endpoints.map((endpoint) => new RawClient(endpoint));
  open.push(() => clients.map((client) => client.close()));
  return { cluster, clients };
}

describe('a backup taken under load', () => {
  test('restores to one writable member with the keys and leases of its revision', async () => {
    const { cluster, clients } = await restored(byKvctl.file, 1, keepHistory);
    await expectState(clients, { history, ...byKvctl });
    const { revision } = (await clients[0]!.range({ key: Buffer.from('leased') })).header!;
    expect(revision).toBe(byKvctl.revision);
    expect(await kvctl(['lease', 'list'], cluster.endpoints[0]!)).toBe(`found 1 leases\n${lease}\n`);
    const alive = await kvctl(['lease', 'timetolive', lease, '--keys'], cluster.endpoints[0]!);
    expect(alive).toMatch(/granted with TTL\(3600s\), remaining\(3\d\d\ds\), attached keys\(\[leased\]\)/);
    expect((await clients[0]!.put('after', 'x')).header!.revision).toBe(revision + 1);
  });

  test('restores to three identical members when saved by etcdctl', needsEtcd, async () => {
    const saved = byEtcdctl!;
    const { cluster, clients } = await restored(saved.file, 3, keepHistory);
    await expectState(clients, { history, ...saved });
    const list = await kvctl(['member', 'list'], cluster.endpoints[0]!);
    expect(list.match(/started, m\d/g)).toHaveLength(3);
    const { header } = await clients[0]!.put('after', 'x');
    expect(header!.revision).toBe(saved.revision + 1);
    // A restored directory must also survive a crash and restart.
    const [, second] = cluster.members;
    await second!.kill('SIGKILL');
    // If it was the leader, a put in flight may have an unknown outcome.
    await waitFor('a put without it', 60_000, () => clients[2]!.put('after', 'y').catch(() => undefined));
    second!.start();
    await second!.healthy();
    const expected = { kvs: [{ value: Buffer.from('y') }] };
    expect(await clients[1]!.range({ key: Buffer.from('after') }, 60_000)).toMatchObject(expected);
  });

  test('continues above the old revisions by default, and makes old watchers reload', async () => {
    const { cluster, clients } = await restored(byKvctl.file, 1);
    const [client] = clients as [RawClient];
    const all = await client.everything();
    expect(all).toEqual(history.replay(byKvctl.revision));
    expect((await client.put('after', 'x')).header!.revision).toBeGreaterThan(byKvctl.revision + 1_000_000_000);
    const watch = ['watch', 'leased', '--rev', String(byKvctl.revision + 1)];
    const { stdout, stderr } = await runKvctlHere({ args: watch }, cluster.endpoints[0]!);
    expect(stdout + stderr).toContain('required revision has been compacted');
  });

  test('is rejected when corrupt, and leaves nothing behind', async () => {
    const whole = readFileSync(byKvctl.file);
    const flipped = Buffer.from(whole);
    flipped[whole.length >> 1]! ^= 1;
    const wrongHash = Buffer.from(whole);
    wrongHash[whole.length - 1]! ^= 1;
    const copies: Record<string, Buffer> = {
      flipped,
      wrongHash,
      cut: whole.subarray(0, whole.length - 512),
      cutAnywhere: whole.subarray(0, whole.length - 1_000),
      longer: Buffer.concat([whole, Buffer.alloc(512)]),
      empty: Buffer.alloc(0),
    };
    for (const [name, bytes] of Object.entries(copies)) {
      const file = join(directory, `${name}.corrupt`);
      writeFileSync(file, bytes);
      const before = readdirSync(directory);
      for (const command of [
        ['restore', file, '--data-dir', join(directory, 'new')],
        ['status', file],
      ]) {
        const { code, stdout, stderr } = await runKvctlHere({ args: ['snapshot', ...command] }, '127.0.0.1:1');
        expect({ name, code, stdout }).toEqual({ name, code: 1, stdout: '' });
        expect(stderr).toMatch(/^Error: .*(sha256|missing hash|the file is truncated|snapshot)/);
      }
      expect(readdirSync(directory)).toEqual(before);
    }
  });
});

describe('a restore', () => {
  test('never overwrites a non-empty directory, a WAL or another restore', async () => {
    const own = join(directory, 'own');
    const restore = (args: readonly string[]): ReturnType<typeof runKvctlHere> =>
      runKvctlHere({ args: ['snapshot', 'restore', byKvctl.file, ...args] }, '127.0.0.1:1');
    expect(await restore(['--data-dir', own, '--wal-dir', join(own, 'log')])).toMatchObject({ code: 0 });
    expect(readdirSync(own).sort()).toEqual(['db', 'db-lock', 'log']);
    const files = readdirSync(own).map((name) => name);
    expect(await restore(['--data-dir', own])).toMatchObject({
      code: 1,
      stderr: `Error: data-dir "${own}" not empty or could not be read\n`,
    });
    expect(readdirSync(own)).toEqual(files);
    const other = join(directory, 'other');
    const log = join(own, 'log');
    expect(await restore(['--data-dir', other, '--wal-dir', log])).toMatchObject({
      code: 1,
      stderr: `Error: wal-dir "${log}" not empty or could not be read\n`,
    });
    expect(readdirSync(directory).filter((name) => name.startsWith('other'))).toEqual([]);
  });

  test('of several members fails without a bump, and succeeds with the flag that the error gives', async () => {
    const members = '--initial-cluster default=http://localhost:2380,other=http://localhost:2381';
    const line = `snapshot restore ${byKvctl.file} --data-dir ${directory}/several ${members}`;
    const { code, stderr } = await runKvctlHere({ args: line.split(' ') }, '127.0.0.1:1');
    expect([code, readdirSync(directory).filter((name) => name.startsWith('several'))]).toEqual([1, []]);
    const [, flag] = /add (--bump-time \S+), with the same value on every member/.exec(stderr) ?? [];
    expect(await kvctl(`${line} ${flag}`.split(' '))).toMatch(/, at revision \d{13,14}\n/);
    expect(stderr).toMatch(/--bump-revision 1000000000 --mark-compacted instead, which can repeat or lower tokens/);
  });

  test('rejects invalid flags with the messages and exit codes of etcdutl', async () => {
    const run = (line: string): ReturnType<typeof runKvctlHere> =>
      runKvctlHere({ args: `snapshot ${line}`.split(' ') }, '127.0.0.1:1');
    const complaint = { code: 128, stderr: 'Error: --mark-compacted required if --revision-bump > 0\n' };
    expect(await run('restore x --data-dir y --bump-revision 5')).toMatchObject(complaint);
    expect(await run('restore x --data-dir y --mark-compacted')).toMatchObject({
      code: 128,
      stderr: `Hint: --mark-compacted needs --bump-revision.\n${complaint.stderr}`,
    });
    for (const [flags, reason] of [
      ['--bump-time now', '--bump-time "now" is not a time'],
      [`--bump-time ${new Date(Date.now() + 3_600_000).toISOString()}`, 'more than 10 minutes ahead of'],
      ['--bump-time 2000-01-01T00:00Z', 'more than a day behind'],
      ['--bump-time 2999-01-01T00:00Z --bump-revision 0', 'cannot be used together'],
    ] as const) {
      expect(await run(`restore x --data-dir y ${flags}`)).toMatchObject({
        code: 128,
        stderr: expect.stringContaining(reason),
      });
    }
    expect(await run('restore x')).toMatchObject({ code: 1, stderr: 'Error: required flag(s) "data-dir" not set\n' });
    expect(await run(`restore ${byKvctl.file} --data-dir ${directory}/y --name z`)).toMatchObject({
      code: 1,
      stderr: 'Error: couldn\'t find local name "z" in the initial cluster configuration\n',
    });
    expect(await run('restore nope --data-dir y')).toMatchObject({
      code: 1,
      stderr: 'Error: open nope: no such file or directory\n',
    });
    expect(await run('status')).toMatchObject({
      code: 128,
      stderr: 'Error: snapshot status requires exactly one argument\n',
    });
    expect(await run('status x -w protobuf')).toMatchObject({
      code: 4,
      stderr: 'Error: protobuf not supported as output format\n',
    });
  });
});

describe('a save', () => {
  test('overwrites a file only on request, and requires a single endpoint', async () => {
    const copy = join(directory, 'copy.db');
    copyFileSync(byKvctl.file, copy);
    const cluster = await KvdCluster.start(1);
    open.push(() => cluster.close());
    const [endpoint] = cluster.endpoints as [string];
    expect(await runKvctlHere({ args: ['snapshot', 'save', copy] }, endpoint)).toMatchObject({
      code: 5,
      stderr: `Error: ${copy} already exists and is not overwritten; to replace it, pass --overwrite\n`,
    });
    expect(readFileSync(copy).equals(readFileSync(byKvctl.file))).toBe(true);
    expect(await runKvctlHere({ args: ['snapshot', 'save', '--overwrite', copy] }, endpoint)).toMatchObject({
      code: 0,
    });
    const { stdout: status } = await runKvctlHere({ args: ['snapshot', 'status', copy, '-w', 'json'] }, endpoint);
    expect(JSON.parse(status).revision).toBeLessThanOrEqual(1);
    expect(await runKvctlHere({ args: ['snapshot', 'save', 'x'] }, `${endpoint},127.0.0.1:1`)).toMatchObject({
      code: 5,
      stderr: `Error: snapshot must be requested to one selected node, not multiple [${endpoint} 127.0.0.1:1]\n`,
    });
    const second = join(directory, 'second.db');
    expect(await runKvctl(['--endpoints', endpoint, 'snapshot', 'save', second])).toMatchObject({ code: 0 });
    expect(await runKvctl(['snapshot', 'status', second])).toMatchObject({ code: 0, stderr: '' });
    expect(readdirSync(directory).filter((name) => name.endsWith('.part'))).toEqual([]);
  });

  test('writes to a pipe when the file is - or /dev/stdout', async () => {
    const cluster = await KvdCluster.start(1);
    open.push(() => cluster.close());
    for (const name of ['-', '/dev/stdout']) {
      const PIPED = join(directory, `piped${name.length}.db`);
      const words = [process.execPath, kvctlProgram, '--endpoints', cluster.endpoints[0]!, 'snapshot', 'save', name];
      const said = await runCommand('/bin/sh', ['-c', '"$0" "$@" | cat >"$PIPED"', ...words], { env: { PIPED } });
      expect(said).toEqual({ code: 0, stdout: '', stderr: '' });
      expect(await runKvctlHere({ args: ['snapshot', 'status', PIPED] }, '127.0.0.1:1')).toMatchObject({ code: 0 });
    }
  });

  test('leaves nothing behind when interrupted', async () => {
    const endpoint = await stallingMember();
    const path = join(directory, 'stalled.db');
    const child = spawn(process.execPath, [kvctlProgram, '--endpoints', endpoint, 'snapshot', 'save', path]);
    const exited = once(child, 'exit');
    const begun = async (): Promise<true | undefined> => (existsSync(`${path}.part`) ? true : undefined);
    await waitFor('a file that is being written', 60_000, begun);
    child.kill('SIGINT');
    expect(await exited).toEqual([1, null]);
    expect(readdirSync(directory).filter((name) => name.startsWith('stalled'))).toEqual([]);
  });
});

/** Responds to Status and Range, and starts a snapshot that never finishes. */
async function stallingMember(): Promise<string> {
  const asIs = (bytes: Buffer): Buffer => bytes;
  const methodOf = ({ path }: { path: string }, responseStream: boolean) => ({
    path,
    requestStream: false,
    responseStream,
    requestSerialize: asIs,
    requestDeserialize: asIs,
    responseSerialize: asIs,
    responseDeserialize: asIs,
  });
  const { status, snapshot } = maintenanceService.methods;
  const server = new Server();
  server.addService(
    {
      range: methodOf(kvService.methods.range, false),
      status: methodOf(status, false),
      snapshot: methodOf(snapshot, true),
    },
    {
      range: (_call: unknown, respond: (error: null, bytes: Buffer) => void) =>
        respond(null, RangeResponse.encode(RangeResponse.create())),
      status: (_call: unknown, respond: (error: null, bytes: Buffer) => void) =>
        respond(null, StatusResponse.encode(StatusResponse.create())),
      snapshot: (call: ServerWritableStream<Buffer, Buffer>) =>
        call.write(SnapshotResponse.encode(SnapshotResponse.create({ blob: Buffer.alloc(1_024), remainingBytes: 9 }))),
    },
  );
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, bound) =>
      error ? reject(error) : resolve(bound),
    );
  });
  open.push(() => server.forceShutdown());
  return `127.0.0.1:${port}`;
}
