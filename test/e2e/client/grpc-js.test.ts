/** Serves clients through grpc-js: on an application's own server, and in kvd. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect } from 'node:http2';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import { promisify } from 'node:util';
import * as grpc from '@grpc/grpc-js';
import { Status, services, WatchCreateRequest, WatchRequest, WatchResponse } from '@quorate/proto';
import { open, type Quorate } from 'quorate';
import { Client } from 'quorate/client';
import { addServices } from 'quorate/grpc';
import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { CommandSession } from '../../support/cli/command-session.ts';
import { freePorts } from '../../support/ports.ts';
import { type CertificatePaths, TestCa } from '../../support/security/certificates.ts';
import { needsEtcd, newestEtcds } from '../../support/servers/etcd-process.ts';
import { grpcJsFlags, KvdCluster, kvdProgram, waitFor } from '../../support/servers/kvd-process.ts';

const authority = new TestCa();
const serverFiles = authority.issue('server');
const root = authority.issue('root');
const stranger = authority.issue('stranger');
const ca = readFileSync(authority.cert);
const same = (bytes: Buffer): Buffer => bytes;
const greetPath = '/app.Greeter/Greet';

afterAll(() => authority.close());

function tlsOf({ cert, key }: CertificatePaths): { ca: Buffer; cert: Buffer; key: Buffer } {
  return { ca, cert: readFileSync(cert), key: readFileSync(key) };
}

function clientOf(endpoint: string, files?: CertificatePaths): Client {
  const client = new Client({ endpoints: [endpoint], ...(files && { tls: tlsOf(files) }) });
  onTestFinished(() => client.close());
  return client;
}

function grpcClientOf(endpoint: string): grpc.Client {
  const { cert, key } = tlsOf(root);
  const client = new grpc.Client(endpoint, grpc.credentials.createSsl(ca, key, cert), {
    'grpc.ssl_target_name_override': 'localhost',
    'grpc.max_receive_message_length': -1,
  });
  onTestFinished(() => client.close());
  return client;
}

async function enableAuth({ auth }: Quorate | Client): Promise<void> {
  await auth.userAdd('root', 'secret');
  await auth.roleAdd('root');
  await auth.userGrantRole('root', 'root');
  await auth.enable();
}

/** Starts an application with its own service and quorate's on one server, with mTLS. */
async function startApplication() {
  const seenPaths = new Set<string>();
  const interceptor: grpc.ServerInterceptor = ({ path }, call) => {
    seenPaths.add(path);
    return new grpc.ServerInterceptingCall(call);
  };
  const db = await open({ inMemory: true, clientCertAuth: true });
  const server = new grpc.Server({ interceptors: [interceptor] });
  onTestFinished(async () => {
    server.forceShutdown();
    await db.close();
  });
  const greet: grpc.handleUnaryCall<Buffer, Buffer> = ({ request }, respond) =>
    respond(null, Buffer.from(`hello ${request}`));
  server.register(greetPath, greet, same, same, 'unary');
  addServices(server, db);
  const { cert, key } = tlsOf(serverFiles);
  const credentials = grpc.ServerCredentials.createSsl(ca, [{ cert_chain: cert, private_key: key }], true);
  const port = await promisify(server.bindAsync.bind(server))('127.0.0.1:0', credentials);
  return { db, server, seenPaths, endpoint: `127.0.0.1:${port}` };
}

describe('addServices', () => {
  test('shares a server and its interceptor with the application’s own service', async () => {
    const { db, seenPaths, endpoint } = await startApplication();
    await clientOf(endpoint, root).kv.put('a', 'b');
    const greeting = await new Promise((resolve) =>
      grpcClientOf(endpoint).makeUnaryRequest(greetPath, same, same, Buffer.from('you'), (error, response) =>
        resolve(error ?? String(response)),
      ),
    );
    expect(greeting).toBe('hello you');
    expect(String((await db.kv.get('a')).kvs[0]?.value)).toBe('b');
    expect([...seenPaths]).toEqual(expect.arrayContaining([greetPath, services.kv.methods.put.path]));
  });

  test('authenticates by certificate and by password', async () => {
    const { db, endpoint } = await startApplication();
    await enableAuth(db);
    await clientOf(endpoint, root).kv.put('by', 'certificate');
    await expect(clientOf(endpoint, stranger).kv.put('by', 'stranger')).rejects.toMatchObject({
      code: 'permissionDenied',
    });
    const user = new Client({ endpoints: [endpoint], tls: tlsOf(stranger), username: 'root', password: 'secret' });
    onTestFinished(() => user.close());
    expect(String((await user.kv.get('by')).kvs[0]?.value)).toBe('certificate');
  });

  test('serves etcdctl put, watch and lock', needsEtcd, async () => {
    const { db, endpoint } = await startApplication();
    await enableAuth(db);
    const etcdctl = (...args: string[]): CommandSession => {
      const tls = ['--cacert', authority.cert, '--cert', root.cert, '--key', root.key];
      const session = new CommandSession([newestEtcds().at(-1)!.etcdctl, '--endpoints', endpoint, ...tls, ...args]);
      onTestFinished(() => session.kill());
      return session;
    };
    const watcher = etcdctl('watch', 'key', '--rev', '1');
    expect(await etcdctl('put', 'key', 'value').ended()).toMatchObject({ end: 0, stdout: 'OK\n' });
    await watcher.says(/^PUT\nkey\nvalue\n$/);

    const holder = etcdctl('lock', 'mutex');
    await holder.says(/^mutex\//);
    const waiter = etcdctl('lock', 'mutex', 'echo', 'acquired');
    await waitFor('the second contender', 30_000, async () => {
      const { kvs } = await db.kv.get('mutex/', { prefix: true });
      return kvs.length === 2 || undefined;
    });
    expect(waiter.stdout).toBe('');
    holder.signal('SIGINT');
    expect(await waiter.ended()).toMatchObject({ end: 0, stdout: 'acquired\n' });
  });

  test('stops producing events for a watcher that does not read, and loses none', async () => {
    const { db, endpoint } = await startApplication();
    // Counts what is handed to the server's stream, whether it is sent or only queued there.
    const write = vi.spyOn(Duplex.prototype, 'write');
    onTestFinished(() => write.mockRestore());
    const writtenBytes = (): number =>
      write.mock.calls
        .filter((_, i) => 'sendMetadata' in (write.mock.contexts[i] as object))
        .reduce((sum, [bytes]) => sum + bytes.length, 0);
    const { path } = services.watch.methods.watch;
    const stream = grpcClientOf(endpoint).makeBidiStreamRequest(path, same, WatchResponse.decode);
    stream.on('error', () => {});
    const createRequest = WatchCreateRequest.create({ key: Buffer.from('key') });
    stream.write(WatchRequest.encode(WatchRequest.create({ createRequest })));
    await once(stream, 'readable');

    const [count, value] = [600, Buffer.alloc(100_000)];
    for (let i = 0; i < count; i++) await db.kv.put('key', value);
    // The client's own buffers account for most of this. The rest is read from history later.
    expect(writtenBytes()).toBeLessThan((count * value.length) / 4);

    const revisions: number[] = [];
    for await (const { events } of stream as AsyncIterable<WatchResponse>) {
      revisions.push(...events.map(({ kv }) => kv!.modRevision));
      if (revisions.length >= count) break;
    }
    expect(revisions).toEqual(Array.from({ length: count }, (_, i) => i + 2));
    expect(writtenBytes()).toBeGreaterThan(count * value.length);
  });

  test('fails calls with UNAVAILABLE after close, until another member is added', async () => {
    const { db, server, endpoint } = await startApplication();
    const client = clientOf(endpoint, root);
    expect(() => addServices(server, db)).toThrow('already has a handler');
    await db.close();
    expect(() => addServices(server, db)).toThrow('the member is closed');
    const failure = await new Promise((resolve) =>
      grpcClientOf(endpoint).makeUnaryRequest(services.kv.methods.range.path, same, same, Buffer.alloc(0), resolve),
    );
    expect(failure).toMatchObject({ code: Status.UNAVAILABLE });

    const next = await open({ inMemory: true });
    onTestFinished(() => next.close());
    addServices(server, next);
    expect((await client.kv.put('a', 'b')).header?.revision).toBe(2);
  });
});

describe('kvd --rpc-transport=grpc-js', () => {
  test('serves gRPC, metrics and the gateway on one port, and exits with a watch open', async () => {
    const cluster = await KvdCluster.start(1, grpcJsFlags);
    onTestFinished(() => cluster.close());
    const { endpoint } = cluster.members[0]!;
    await clientOf(endpoint).kv.put('a', 'b');
    const range = await fetch(`http://${endpoint}/v3/kv/range`, { method: 'POST', body: '{"key":"YQ=="}' });
    expect(await range.json()).toMatchObject({ kvs: [{ value: 'Yg==' }] });
    const metrics = await (await fetch(`http://${endpoint}/metrics`)).text();
    expect(metrics).toMatch(/^etcd_network_client_grpc_received_bytes_total [1-9]/m);

    const raw = new grpc.Client(endpoint, grpc.credentials.createInsecure());
    onTestFinished(() => raw.close());
    const unknown = await new Promise((resolve) => raw.makeUnaryRequest(greetPath, same, same, ca, resolve));
    // This wording is specific to grpc-js.
    expect(unknown).toMatchObject({ details: `The server does not implement the method ${greetPath}` });
    const watch = raw.makeBidiStreamRequest(services.watch.methods.watch.path, same, same).on('error', () => {});
    watch.write(WatchRequest.encode(WatchRequest.create({ createRequest: WatchCreateRequest.create({ key: ca }) })));
    await once(watch, 'data');
    expect(await cluster.members[0]!.kill('SIGTERM')).toBe(0);
  });

  test('authenticates client certificates, and serves health and the gateway over HTTP/2', async () => {
    const [port, peerPort] = (await freePorts(2)) as [number, number];
    const url = `https://127.0.0.1:${port}`;
    const kvd = new CommandSession([
      ...[process.execPath, kvdProgram, '--rpc-transport=grpc-js', '--data-dir', join(authority.directory, 'data')],
      ...['--listen-client-urls', url, '--advertise-client-urls', url],
      ...['--listen-peer-urls', `http://127.0.0.1:${peerPort}`, '--client-cert-auth'],
      ...['--cert-file', serverFiles.cert, '--key-file', serverFiles.key, '--trusted-ca-file', authority.cert],
    ]);
    onTestFinished(() => kvd.kill());
    await kvd.warns(/serving client traffic/);
    const client = clientOf(url, root);
    await enableAuth(client);
    await client.kv.put('a', 'b');
    await expect(clientOf(url, stranger).kv.get('a')).rejects.toMatchObject({ code: 'permissionDenied' });

    const session = connect(url, tlsOf(root));
    onTestFinished(() => session.destroy());
    const request = async (method: string, path: string, body?: string): Promise<unknown> => {
      const stream = session.request({ ':method': method, ':path': path }).end(body);
      return JSON.parse((await stream.toArray()).join(''));
    };
    expect(await request('GET', '/health')).toMatchObject({ health: 'true' });
    expect(await request('POST', '/v3/auth/authenticate', '{"name":"root","password":"secret"}')).toHaveProperty(
      'token',
    );
    kvd.signal('SIGTERM');
    expect(await kvd.ended()).toMatchObject({ end: 0, stderr: expect.not.stringContaining('still open') });
  });
});
