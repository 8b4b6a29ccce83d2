import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { credentials, makeClientConstructor } from '@grpc/grpc-js';
import { silentLogger } from '@quorate/base';
import { freePort } from '@quorate/base/testing';
import { ServerReflectionRequest, ServerReflectionResponse, services } from '@quorate/proto';
import { selfSignedFiles } from '@quorate/rpc/tls';
import { afterEach, describe, expect, onTestFinished, test } from 'vitest';
import { type OpenOptions, open, type Quorate } from './index.ts';

const opened: Quorate[] = [];
afterEach(() => Promise.all(opened.splice(0).map((db) => db.close())));

async function opening(options: Omit<OpenOptions, 'inMemory'>): Promise<Quorate> {
  const db = await open({ ...options, inMemory: true } as OpenOptions);
  opened.push(db);
  return db;
}

const listenClientUrls = ['http://127.0.0.1:0'];

async function get(
  port: number | undefined,
  path: string,
  init?: RequestInit,
): Promise<[status: number, text: string]> {
  const response = await fetch(`http://127.0.0.1:${port}${path}`, init);
  return [response.status, await response.text()];
}

/** Returns the status of a request with headers that fetch does not allow. */
function statusOf(
  port: number | undefined,
  path: string,
  headers: Record<string, string>,
): Promise<number | undefined> {
  const method = path.startsWith('/v3/') && headers['upgrade'] === undefined ? 'POST' : 'GET';
  return new Promise((resolve, reject) => {
    request({ host: '127.0.0.1', port, path, method, headers, agent: false }, (response) =>
      resolve(response.resume().statusCode),
    )
      .on('error', reject)
      .end(method === 'POST' ? range.body : undefined);
  });
}

const range = { method: 'POST', body: '{"key":"aw=="}' };

describe('the client port of an embedded member', () => {
  test('serves health, version and metrics like kvd, but no gateway by default', async () => {
    const db = await opening({ listenClientUrls });
    const [port] = db.clientPorts;
    expect(await get(port, '/health')).toEqual([200, '{"health":"true","reason":""}']);
    expect(await get(port, '/readyz')).toEqual([200, 'ok\n']);
    expect(JSON.parse((await get(port, '/version'))[1])).toMatchObject({ etcdcluster: '3.7.0' });
    const [status, metrics] = await get(port, '/metrics');
    expect(status).toBe(200);
    expect(metrics).toMatch(/^etcd_server_has_leader 1$/m);
    expect(metrics).toMatch(/^process_resident_memory_bytes /m);
    expect(await get(port, '/v3/kv/range', range)).toEqual([404, '404 page not found\n']);
  });

  test('serves the gateway with enableGrpcGateway, restricted to the origins in cors', async () => {
    const db = await opening({ listenClientUrls, enableGrpcGateway: true, cors: ['http://a.example'] });
    await db.kv.put('k', 'v');
    const [port] = db.clientPorts;
    expect(JSON.parse((await get(port, '/v3/kv/range', range))[1])).toMatchObject({
      kvs: [{ key: 'aw==', value: 'dg==' }],
    });
    const origins = ['http://a.example', 'http://b.example'].map(async (origin) => {
      const { headers } = await fetch(`http://127.0.0.1:${port}/health`, { headers: { origin } });
      return headers.get('access-control-allow-origin');
    });
    expect(await Promise.all(origins)).toEqual(['http://a.example', null]);
  });

  test('serves the dashboard and its gateway when dashboard is set', async () => {
    const db = await opening({ listenClientUrls, dashboard: true });
    const [port] = db.clientPorts;
    expect((await get(port, '/dashboard/', { redirect: 'manual' }))[0]).toBe(308);
    expect((await get(port, '/v3/kv/range', range))[0]).toBe(200);
  });

  test.each([{ dashboard: true }, { enableGrpcGateway: true }])(
    'with %j, the gateway serves only its own origin',
    async (options) => {
      const db = await opening({ listenClientUrls, ...options });
      await db.kv.put('k', 'v');
      const [port] = db.clientPorts;
      const foreign = { origin: 'https://other.example' };
      const rebound = { origin: 'http://other.example', host: 'other.example' };
      expect(await statusOf(port, '/v3/kv/deleterange', foreign)).toBe(403);
      expect(await statusOf(port, '/v3/kv/deleterange', rebound)).toBe(421);
      expect(await statusOf(port, '/v3/watch', { ...foreign, connection: 'upgrade', upgrade: 'websocket' })).toBe(403);
      expect(await statusOf(port, '/v3/kv/range', { origin: `http://127.0.0.1:${port}` })).toBe(200);
      expect(await statusOf(port, '/health', { host: rebound.host })).toBe(200);
      expect(await db.text.get('k')).toBe('v');
    },
  );

  test("the gateway serves any origin with cors: ['*']", async () => {
    const db = await opening({ listenClientUrls, dashboard: true, cors: ['*'] });
    const headers = { origin: 'https://other.example', host: 'kv.example' };
    expect(await statusOf(db.clientPorts[0], '/v3/kv/range', headers)).toBe(200);
  });

  test('supports gRPC reflection', async () => {
    const db = await opening({ listenClientUrls });
    const { path } = services.reflection.methods.serverReflectionInfo;
    const Client = makeClientConstructor({}, 'reflection');
    const client = new Client(`127.0.0.1:${db.clientPorts[0]}`, credentials.createInsecure());
    const encode = (request: ServerReflectionRequest): Buffer => ServerReflectionRequest.encode(request);
    const stream = client.makeBidiStreamRequest(path, encode, (bytes) => ServerReflectionResponse.decode(bytes));
    const response = new Promise<ServerReflectionResponse>((resolve) => stream.once('data', resolve));
    stream.write(ServerReflectionRequest.create({ listServices: '*' }));
    expect((await response).listServicesResponse?.service).toContainEqual({ name: 'etcdserverpb.KV' });
    stream.end();
    client.close();
  });
});

test('a metrics port serves health and metrics, but no data', async () => {
  const db = await opening({ listenMetricsUrls: listenClientUrls });
  expect(db.clientPorts).toEqual([]);
  const [port] = db.metricsPorts;
  expect((await get(port, '/health'))[0]).toBe(200);
  expect((await get(port, '/metrics'))[0]).toBe(200);
  const withGateway = await opening({ listenClientUrls, listenMetricsUrls: listenClientUrls, enableGrpcGateway: true });
  expect((await get(withGateway.metricsPorts[0], '/v3/kv/range', range))[0]).toBe(404);
});

const secure = { inMemory: true, listenClientUrls: ['https://127.0.0.1:0'] };
const peers = { name: 'a', inMemory: true };
const members = { a: 'https://127.0.0.1:1' };
const plain = { a: 'http://127.0.0.1:1' };
const mixed = { ...plain, b: 'https://127.0.0.1:2' };
const peerFiles = { peerCertFile: 'c', peerKeyFile: 'k', peerTrustedCaFile: 'ca' };
test.each([
  [secure, 'https://127.0.0.1:0 needs certFile and keyFile'],
  [{ ...secure, certFile: 'c' }, 'certFile and keyFile must be set together'],
  [{ ...secure, certFile: 'c', keyFile: 5 }, 'keyFile must name a file'],
  [{ ...secure, certFile: '-----BEGIN CERTIFICATE-----', keyFile: 'k' }, 'certFile must name a file'],
  [{ ...secure, certFile: '/none/c', keyFile: '/none/k' }, 'open /none/c: no such file or directory'],
  [
    { inMemory: true, listenClientUrls, certFile: 'c', keyFile: 'k' },
    'certFile has no effect: no URL starts with https',
  ],
  [{ inMemory: true, listenClientUrls, trustedCaFile: 'ca' }, 'trustedCaFile has no effect: no URL starts with https'],
  [{ inMemory: true, certFile: 'c', keyFile: 'k' }, 'certFile has no effect without listenClientUrls'],
  [{ inMemory: true, enableGrpcGateway: true }, 'enableGrpcGateway has no effect without listenClientUrls'],
  [
    { inMemory: true, listenMetricsUrls: listenClientUrls, dashboard: true },
    'dashboard has no effect without listenClientUrls',
  ],
  [
    { inMemory: true, listenMetricsUrls: listenClientUrls, hostWhitelist: ['a'] },
    'hostWhitelist has no effect without listenClientUrls',
  ],
  [{ inMemory: true, listenClientUrls, cors: 'http://a' }, 'cors must be a list'],
  [{ inMemory: true, listenClientUrls, cors: ['a.example'] }, 'cors: "a.example" is not an origin'],
  [{ inMemory: true, listenClientUrls, hostWhitelist: ['a:1'] }, 'hostWhitelist: "a:1" is not a host'],
  [
    { inMemory: true, listenClientUrls: ['http://127.0.0.1'] },
    'listenClientUrls: cannot listen on http://127.0.0.1: expected',
  ],
  [{ inMemory: true, peerCertFile: 'c' }, 'open has no option "peerCertFile"; it belongs in cluster'],
  [{ ...peers, cluster: { members } }, 'https://127.0.0.1:1 needs peerCertFile and peerKeyFile'],
  [{ ...peers, cluster: { members, peerCertFile: 'c' } }, 'peerCertFile and peerKeyFile must be set together'],
  [{ ...secure, certFile: 'c', keyFile: 'k', clientCertAuth: true }, 'clientCertAuth needs trustedCaFile'],
  [
    { ...peers, cluster: { members, peerCertFile: 'c', peerKeyFile: 'k', peerCertAllowedCn: ['a'] } },
    'peerCertAllowedCn has no effect without peerTrustedCaFile',
  ],
  [
    { ...peers, cluster: { members: { a: 'http://127.0.0.1:1' }, peerTrustedCaFile: 'ca' } },
    'peerTrustedCaFile has no effect without peerCertFile and peerKeyFile',
  ],
  [
    { ...peers, cluster: { members: plain, ...peerFiles } },
    'peerCertFile has no effect: no peer URL starts with https',
  ],
  [
    { ...peers, cluster: { members: mixed, ...peerFiles, peerCertAllowedCn: ['b'] } },
    'peerCertAllowedCn has no effect: this member listens on no https',
  ],
  [{ ...peers, cluster: { members, certFile: 'c' } }, 'cluster has no option "certFile"; it belongs at the top level'],
])('open(%j) rejects and names the invalid option', async (options, message) => {
  const rejected = open(options as unknown as OpenOptions);
  await expect(rejected).rejects.toThrow(TypeError);
  await expect(rejected).rejects.toThrow(message);
});

test.for([true, false])('warns at startup if a CA file has no certificate: %s', async (isEmpty) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-ports-'));
  const warnings: string[] = [];
  const collect = ({ message }: Error): void => void (message.includes('CA file') && warnings.push(message));
  process.on('warning', collect);
  onTestFinished(() => {
    process.off('warning', collect);
    rmSync(directory, { recursive: true });
  });
  const request = { directory, hosts: ['127.0.0.1'], years: 1, wallMs: Date.now(), logger: silentLogger };
  const { certFile, keyFile } = selfSignedFiles(request);
  const empty = [join(directory, 'peers.pem'), join(directory, 'clients.pem')];
  for (const file of empty) writeFileSync(file, '');
  const [peerTrustedCaFile = certFile, trustedCaFile = certFile] = isEmpty ? empty : [];
  const members = { a: `https://127.0.0.1:${await freePort()}` };
  const cluster = { members, peerCertFile: certFile, peerKeyFile: keyFile, peerTrustedCaFile };
  await opening({ name: 'a', cluster, listenClientUrls: ['https://127.0.0.1:0'], certFile, keyFile, trustedCaFile });
  await new Promise(setImmediate);
  const warningOf = (file: string): string =>
    `the CA file contains no PEM certificate, so no certificate can be verified (file: ${file})`;
  expect(warnings.sort()).toEqual(isEmpty ? empty.map(warningOf).sort() : []);
});
