/**
 * Presents each certificate layout to etcd and kvd as a client and as a peer, and to etcdctl, kvctl
 * and the client library as a server. All must accept and reject the same layouts, except for the
 * documented ones that OpenSSL rejects.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, createServer } from 'node:tls';
import { needs } from '@quorate/base/testing';
import { type CertificateLayout, certificateLayouts, issueLeaf } from '@quorate/rpc/testing';
import { Client, type ClientOptions, grpcTransport } from 'quorate/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { runKvctlHere } from '../support/cli/kvctl.ts';
import { freePorts } from '../support/ports.ts';
import { EtcdProcess, installedEtcds } from '../support/servers/etcd-process.ts';
import { KvdProcess } from '../support/servers/kvd-process.ts';

const installation = installedEtcds().find(({ minor }) => minor === '3.7');
const { layouts, crl } = certificateLayouts();
const own = issueLeaf(undefined);
const directory = mkdtempSync(join(tmpdir(), 'certificate-layouts-'));
const http2Preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0', 'latin1');

afterAll(() => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));

function write(name: string, content: string | Buffer): string {
  const path = join(directory, name);
  writeFileSync(path, content);
  return path;
}

function layoutNamed(wanted: string): CertificateLayout {
  return layouts.find(({ name }) => name === wanted)!;
}

/** Returns whether the server responds to a client that presents the layout's certificate. */
function responds(port: number, { cert, key }: CertificateLayout, protocol: 'h2' | 'http/1.1'): Promise<boolean> {
  const socket = connect({ host: '127.0.0.1', port, ca: own.pem, cert, key, ALPNProtocols: [protocol] });
  socket.write(protocol === 'h2' ? http2Preface : 'GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n');
  return new Promise<boolean>((resolve) => {
    socket.on('error', () => {}).once('close', () => resolve(false));
    socket.once('data', () => resolve(true));
  }).finally(() => socket.destroy());
}

/**
 * Returns whether the client that `start` launches sends data to a server that presents the
 * layout's certificate. `start` returns a function that stops the client.
 */
async function connects({ cert, key }: CertificateLayout, start: (url: string) => () => unknown): Promise<boolean> {
  const server = createServer({ cert, key, ALPNProtocols: ['h2'] }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const stop = start(`https://127.0.0.1:${(server.address() as AddressInfo).port}`);
  const verdict = await new Promise<boolean>((resolve) => {
    server.on('tlsClientError', () => resolve(false));
    server.on('secureConnection', (socket) => {
      socket.on('error', () => {}).once('close', () => resolve(false));
      socket.once('data', () => {
        resolve(true);
        socket.destroy();
      });
    });
  });
  server.close();
  await stop();
  return verdict;
}

describe('certificate layouts', needs('etcd 3.7', installation !== undefined), () => {
  let etcd: EtcdProcess;
  let kvd: KvdProcess;
  let ports: { readonly etcdPeer: number; readonly kvdClient: number; readonly kvdPeer: number };

  beforeAll(async () => {
    const [etcdPeer, kvdClient, kvdPeer, clientPort, peerPort] = await freePorts(5);
    ports = { etcdPeer: etcdPeer!, kvdClient: kvdClient!, kvdPeer: kvdPeer! };
    const [cert, key, list] = [write('own.pem', own.pem), write('own.key', own.key), write('crl.der', crl)];
    const flagsFor = (ca: string): string[] => [
      ...['', 'peer-'].flatMap((port) => [
        `--${port}cert-file=${cert}`,
        `--${port}key-file=${key}`,
        `--${port}trusted-ca-file=${ca}`,
      ]),
      ...[`--client-crl-file=${list}`, `--peer-crl-file=${list}`],
    ];
    kvd = new KvdProcess({
      ...{ name: 'm1', directory: join(directory, 'm1'), clientPort: clientPort!, peerPort: peerPort! },
      initialCluster: `m1=http://127.0.0.1:${peerPort}`,
      flags: [
        ...flagsFor(write('ca.pem', own.pem)),
        `--listen-client-urls=http://127.0.0.1:${clientPort},https://127.0.0.1:${kvdClient}`,
        `--listen-peer-urls=http://127.0.0.1:${peerPort},https://127.0.0.1:${kvdPeer}`,
      ],
    });
    kvd.start();
    // etcd reads its CA file only at startup, so it gets the anchors of all layouts.
    const flags = flagsFor(write('all.pem', layouts.map(({ ca }) => ca).join('')));
    flags.push(`--listen-peer-urls=https://127.0.0.1:${etcdPeer}`);
    const peerUrl = `https://127.0.0.1:${etcdPeer}`;
    etcd = await EtcdProcess.start({ installation: installation!, secure: true, peerUrl, flags });
    await kvd.healthy();
  });

  afterAll(async () => {
    etcd?.stop();
    await kvd?.kill('SIGKILL');
  });

  test.each(layouts)('$name', async (layout) => {
    const cacert = write('ca.pem', layout.ca);
    const tls = { ca: layout.ca };
    const library = (options: Partial<ClientOptions>) => (url: string) => {
      const client = new Client({ endpoints: [url], ...options });
      client.kv.get('key').catch(() => {});
      return () => client.close();
    };
    const etcdPort = Number(etcd.secureEndpoint.split(':')[1]);
    const verdicts = {
      etcd: {
        grpc: await responds(etcdPort, layout, 'h2'),
        gateway: await responds(etcdPort, layout, 'http/1.1'),
        peer: await responds(ports.etcdPeer, layout, 'http/1.1'),
      },
      kvd: {
        grpc: await responds(ports.kvdClient, layout, 'h2'),
        gateway: await responds(ports.kvdClient, layout, 'http/1.1'),
        peer: await responds(ports.kvdPeer, layout, 'h2'),
      },
      etcdctl: await connects(layout, (url) => {
        const args = ['--endpoints', url, '--cacert', cacert, '--dial-timeout=60s', '--command-timeout=60s'];
        const child = spawn(installation!.etcdctl, [...args, 'get', 'key'], { stdio: 'ignore' });
        return () => child.kill('SIGKILL');
      }),
      client: await connects(layout, library({ tls })),
      grpcJs: await connects(layout, library({ transport: grpcTransport({ tls }) })),
    };
    const onAllPorts = (verdict: boolean) => ({ grpc: verdict, gateway: verdict, peer: verdict });
    expect(verdicts).toEqual({
      etcd: onAllPorts(layout.etcd.client),
      kvd: onAllPorts(layout.quorate.client),
      etcdctl: layout.etcd.server,
      client: layout.quorate.server,
      grpcJs: layout.quorate.server,
    });
  });
});

describe('members whose peer and client ports use one layout', () => {
  /** Starts a cluster that also serves plaintext clients, and returns its secure client URLs. */
  async function start(size: number, { ca, cert, key }: CertificateLayout) {
    const home = mkdtempSync(join(directory, 'cluster-'));
    const files = { cacert: write('cluster-ca.pem', ca), cert: write('cert.pem', cert), key: write('key.pem', key) };
    const ports = await freePorts(3 * size);
    const urlOf = (index: number): string => `https://127.0.0.1:${ports[index]}`;
    const names = Array.from({ length: size }, (_, i) => `m${i}`);
    const members = names.map((name, i) => {
      const [clientPort, peerPort] = [ports[2 * size + i]!, ports[i]!];
      const flags = [
        ...[`--listen-peer-urls=${urlOf(i)}`, `--initial-advertise-peer-urls=${urlOf(i)}`],
        `--listen-client-urls=http://127.0.0.1:${clientPort},${urlOf(size + i)}`,
        ...['', 'peer-'].flatMap((port) => [
          `--${port}cert-file=${files.cert}`,
          `--${port}key-file=${files.key}`,
          `--${port}trusted-ca-file=${files.cacert}`,
        ]),
      ];
      const initialCluster = names.map((other, j) => `${other}=${urlOf(j)}`).join(',');
      const member = new KvdProcess({ name, directory: join(home, name), clientPort, peerPort, initialCluster, flags });
      member.start();
      onTestFinished(async () => void (await member.kill('SIGKILL')));
      return member;
    });
    return { members, url: urlOf(size), kvctlFlags: Object.entries(files).map(([name, path]) => `--${name}=${path}`) };
  }

  test('form a cluster and serve kvctl with only an intermediate CA', async () => {
    const { members, url, kvctlFlags } = await start(2, layoutNamed('Vault: issuing_ca'));
    await Promise.all(members.map((member) => member.healthy()));
    const args = [...kvctlFlags, '--dial-timeout=60s', '--command-timeout=60s', 'put', 'key', 'value'];
    expect(await runKvctlHere({ args }, url)).toEqual({ code: 0, stdout: 'OK\n', stderr: '' });
  });

  test.each([
    ["the CA's subject and no authority key ID", 'has the same subject as its CA'],
    ['only the key usage keyEncipherment', 'lacks the key usage digitalSignature'],
  ])('refuse to bootstrap with %s, while a single member warns', async (name, cause) => {
    const [refused] = (await start(2, layoutNamed(name))).members;
    expect(await refused!.exited()).toBe(1);
    expect(refused!.log()).toContain(cause);
    const [single] = (await start(1, layoutNamed(name))).members;
    await single!.healthy();
    expect(single!.log()).toContain(cause);
  });
});
