/** Checks that the peer port is never more open than the client port, on loopback and in a network namespace. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '@quorate/base';
import { realClock as clock } from '@quorate/base/testing';
import {
  Batch,
  Hello,
  InfoRequest,
  InfoResponse,
  Message,
  MessageType,
  PeerJoinRequest,
  PeerLeaseRequest,
  SnapshotChunk,
  services,
} from '@quorate/proto';
import { connectH2 } from '@quorate/rpc';
import { peerConnectOptions } from '@quorate/server';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { runKvctlHere } from '../../support/cli/kvctl.ts';
import { NetworkHosts, needsNetworkHosts } from '../../support/network/network-hosts.ts';
import { root } from '../../support/root.ts';
import { TestCa } from '../../support/security/certificates.ts';
import { KvdCluster, type KvdProcess, kvctlProgram, kvdProgram, waitFor } from '../../support/servers/kvd-process.ts';

const limitMs = 60_000;
const { methods } = services.peer;

/** Makes each call of a peer with the identity that the member reveals, and resolves with the distinct errors. */
async function peerErrorsOf({ options }: KvdProcess): Promise<string[]> {
  const url = `http://127.0.0.1:${options.peerPort}`;
  const connection = connectH2(peerConnectOptions(url, { clock, logger: silentLogger }, 0n));
  onTestFinished(() => connection.close());
  const info = await connection.unary(methods.info.path, InfoRequest.encode(InfoRequest.create()), limitMs);
  const own = InfoResponse.decode(info).hello!;
  const hello = Hello.create({ ...own, to: own.from });
  const message = Message.create({ type: MessageType.MSG_HEARTBEAT, from: own.from, to: own.from, term: 99 });
  const calls = [
    [methods.state.path, InfoRequest.encode(InfoRequest.create({ hello }))],
    [methods.join.path, PeerJoinRequest.encode(PeerJoinRequest.create({ hello, name: 'm1', replace: true }))],
    [methods.lease.path, PeerLeaseRequest.encode(PeerLeaseRequest.create({ hello, id: 1n, keys: true }))],
    [methods.raft.path, Batch.encode(Batch.create({ hello, messages: [message] }))],
    [methods.snapshot.path, SnapshotChunk.encode(SnapshotChunk.create({ hello, message }))],
  ] as const;
  const errors = calls.map(
    ([path, request]) =>
      new Promise<string>((resolve) => {
        const call = connection.open(path, { onMessage: () => resolve(path), onEnd: (end) => resolve(end.message) });
        call.send(request);
        call.end();
      }),
  );
  return [...new Set(await Promise.all(errors))];
}

test('a single member with authentication serves no peer, except while it has another member', async () => {
  const cluster = await KvdCluster.create(2);
  onTestFinished(() => cluster.close());
  const [first, second] = cluster.members as [KvdProcess, KvdProcess];
  const peerOf = ({ options }: KvdProcess): string => `http://127.0.0.1:${options.peerPort}`;
  const kvctl = async (line: string, member = first): Promise<string> => {
    const result = await runKvctlHere({ args: line.split(' ') }, member.endpoint);
    expect(result).toMatchObject({ code: 0, stderr: '' });
    return result.stdout;
  };
  const closed = ['the only member accepts no peer until another member is added'];
  first.start({ flags: ['--initial-cluster', `${first.name}=${peerOf(first)}`, '--bcrypt-cost=4'] });
  await first.healthy();
  for (const line of ['put k private', 'user add root:secret', 'auth enable']) await kvctl(line);
  expect(await peerErrorsOf(first)).toEqual(closed);

  const added = await kvctl(`--user root:secret member add ${second.name} --peer-urls ${peerOf(second)}`);
  second.start({ flags: ['--initial-cluster-state=existing', '--strict-reconfig-check=false'] });
  await second.healthy();
  expect(await kvctl('--user root:secret get k', second)).toBe('k\nprivate\n');

  const id = /Member +(\w+) added/.exec(added)![1];
  await kvctl(`--user root:secret member remove ${id}`, second);
  await second.exited();
  expect(second.log()).toContain('permanently removed');
  expect(first.log()).not.toContain(`"from":"${id}","advice"`);
  expect(await peerErrorsOf(first)).toEqual(closed);
});

describe('on a network', needsNetworkHosts(), () => {
  const problem = 'any client that can connect to the peer port can read and write all data';
  const trust = '--peer-secret-required=false';
  const address = '10.0.0.1';
  let hosts: NetworkHosts;
  let directory: string;
  beforeAll(() => {
    hosts = new NetworkHosts(['host']);
    directory = mkdtempSync(join(tmpdir(), 'quorate-peer-port-'));
  });
  afterAll(() => {
    hosts.close();
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  });

  interface Running {
    readonly child: ChildProcess;
    readonly output: () => string;
    /** Resolves with the whole output. */
    readonly exited: Promise<string>;
  }

  const node = (...args: string[]): Running => run(process.execPath, ...args);

  function run(...command: string[]): Running {
    const child = hosts.spawn('host', command, { cwd: directory });
    onTestFinished(async () => {
      child.kill('SIGKILL');
      await exited;
    });
    let output = '';
    for (const stream of [child.stdout!, child.stderr!]) stream.on('data', (text) => (output += text));
    const exited = once(child, 'close').then(() => output);
    return { child, output: () => output, exited };
  }

  const kvctl = (endpoint: string, ...args: string[]): Promise<string> =>
    node(kvctlProgram, '--endpoints', endpoint, '--command-timeout=30s', '--dial-timeout=30s', ...args).exited;

  const ready = (member: Running): Promise<unknown> =>
    waitFor('a member', limitMs, async () => {
      if (member.child.exitCode !== null) throw new Error(member.output());
      return /ready to serve client requests/.exec(member.output()) ?? undefined;
    });

  function stop(member: Running): Promise<string> {
    member.child.kill();
    return member.exited;
  }

  test("Patroni's plain configuration runs, but no member of it does with authentication", async () => {
    const [clientOf, peerOf] = [
      (n: number) => `http://${address}:${n}2379`,
      (n: number) => `http://${address}:${n}2380`,
    ];
    const start = (n: number, ...flags: string[]): Running =>
      node(
        ...[kvdProgram, `--name=m${n}`, `--initial-cluster=${[1, 2, 3].map((i) => `m${i}=${peerOf(i)}`)}`],
        ...[`--listen-client-urls=${clientOf(n)},http://127.0.0.1:${n}2379`, `--advertise-client-urls=${clientOf(n)}`],
        ...[`--listen-peer-urls=${peerOf(n)}`, `--initial-advertise-peer-urls=${peerOf(n)}`, ...flags],
      );
    const members = [start(1, trust), start(2, trust), start(3)];
    await Promise.all(members.map(ready));
    await kvctl(clientOf(3), 'user', 'add', 'root:secret');
    expect(await kvctl(clientOf(3), 'auth', 'enable')).toContain(problem);
    expect(await kvctl(clientOf(1), 'auth', 'enable')).toContain(`member m3: ${problem}`);

    await stop(members[2]!);
    expect(await kvctl(clientOf(1), 'auth', 'enable')).toContain('Authentication Enabled');
    expect((await start(3).exited).trimEnd().split('\n').at(-1)).toContain(problem);

    await stop(members[1]!);
    const refused = start(2);
    expect(await refused.exited).toMatch(new RegExp(`${problem}.*failed to start`));
    expect(refused.child.exitCode).toBe(1);
    await ready(start(3, trust));
  });

  test("a member runs with kubeadm's flags, but not with only its client certificates", async () => {
    const ca = new TestCa();
    onTestFinished(() => ca.close());
    const { cert, key } = ca.issue('node', { hosts: [address, '127.0.0.1'] });
    const [client, peer] = [`https://${address}:2379`, `https://${address}:2380`];
    const flags = [
      ...[kvdProgram, '--name=node', `--initial-cluster=node=${peer}`, '--listen-metrics-urls=http://127.0.0.1:2381'],
      ...[`--listen-client-urls=https://127.0.0.1:2379,${client}`, `--advertise-client-urls=${client}`],
      ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
      ...[`--cert-file=${cert}`, `--key-file=${key}`, '--client-cert-auth=true', `--trusted-ca-file=${ca.cert}`],
      ...[`--peer-cert-file=${cert}`, `--peer-key-file=${key}`],
    ];
    expect(await node(...flags).exited).toMatch(new RegExp(`${problem}.*failed to start`));
    await ready(node(...flags, '--peer-client-cert-auth=true', `--peer-trusted-ca-file=${ca.cert}`));
    expect(await kvctl(client, `--cacert=${ca.cert}`, `--cert=${cert}`, `--key=${key}`, 'put', 'k', 'v')).toBe('OK\n');
  });

  test.each(['Dockerfile', 'kvd.service'])('the settings of deploy/%s allow authentication', async (file) => {
    const settings = readFileSync(join(root, 'deploy', file), 'utf8').replaceAll(/^#.*/gm, '');
    const variables = settings.match(/\b(?:KVD|ETCD)_\w+=\S+/g)!;
    await ready(run('env', ...variables, `KVD_DATA_DIR=${file}`, process.execPath, kvdProgram));
    await kvctl('localhost:2379', 'user', 'add', 'root:secret');
    expect(await kvctl('localhost:2379', 'auth', 'enable')).toContain('Authentication Enabled');
  });

  test('open rejects an unprotected fleet, and the same process can then open it', async () => {
    const library = JSON.stringify(join(root, 'dist', 'quorate.js'));
    const program = `const { open } = await import(${library});
      const cluster = { join: ['${address}:42380'], voters: 1, listenPeerUrls: ['http://${address}:42380'] };
      const attempt = (options, more) =>
        open({ name: 'a', dataDir: 'fleet', cluster: { ...cluster, ...more }, ...options });
      const report = (error) => console.log('rejected:', error.message.slice(0, ${problem.length}));
      const port = { listenClientUrls: ['http://${address}:42379'] };
      await attempt({}, { peerSecretFile: process.env.UNSET }).catch(report);
      const db = await attempt({}, { peerSecretRequired: false });
      await db.auth.userAdd('root', 'secret');
      await db.auth.userGrantRole('root', 'root');
      await db.auth.enable();
      await db.close();
      await attempt(port).catch(report);
      await (await attempt(port, { peerSecretRequired: false })).close();
      console.log('opened');`;
    expect(await node('--no-warnings', '--input-type=module', '-e', program).exited).toBe(
      `${`rejected: ${problem}\n`.repeat(2)}opened\n`,
    );
  });
});
