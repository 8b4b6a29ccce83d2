/** Tests embedded members with TLS, both among themselves and in a cluster with kvd. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type OpenOptions, open, type Quorate } from 'quorate';
import { Client } from 'quorate/client';
import { afterAll, afterEach, expect, test } from 'vitest';
import { runKvctlHere } from '../../support/cli/kvctl.ts';
import { freePorts } from '../../support/ports.ts';
import { TestCa } from '../../support/security/certificates.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const ca = new TestCa();
const directory = mkdtempSync(join(tmpdir(), 'embedded-tls-'));
const opened: Quorate[] = [];
afterEach(() => Promise.all(opened.splice(0).map((db) => db.close())));
afterAll(() => {
  ca.close();
  rmSync(directory, { recursive: true });
});

const names = ['m1', 'm2', 'm3'];

/** Options for a member with client and peer certificates. */
async function openSecure(name: string, members: Readonly<Record<string, string>>): Promise<Quorate> {
  const { cert, key } = ca.issue(name);
  const options: OpenOptions = {
    name,
    dataDir: join(directory, `${Object.values(members).join().replace(/\W/g, '')}-${name}`),
    listenClientUrls: ['https://127.0.0.1:0'],
    certFile: cert,
    keyFile: key,
    trustedCaFile: ca.cert,
    cluster: {
      members,
      peerCertFile: cert,
      peerKeyFile: key,
      peerTrustedCaFile: ca.cert,
      peerCertAllowedCn: names,
    },
    tuning: { heartbeatMs: 100, electionMs: 3_000 },
  };
  const db = await open(options);
  opened.push(db);
  return db;
}

/** Requests `path` with or without a client certificate. */
function get(port: number, path: string, own?: { readonly cert: string; readonly key: string }): Promise<string> {
  const identity = own && { cert: readFileSync(own.cert), key: readFileSync(own.key) };
  return new Promise((resolve) => {
    const call = request(
      { host: '127.0.0.1', port, path, ca: readFileSync(ca.cert), agent: false, ...identity },
      async (response) => resolve((await response.setEncoding('utf8').toArray()).join('')),
    );
    call.on('error', () => resolve('refused')).end();
  });
}

test('three embedded members replicate over mTLS, and serve only clients with certificates', async () => {
  const ports = await freePorts(3);
  const members = Object.fromEntries(names.map((name, i) => [name, `https://127.0.0.1:${ports[i]}`]));
  const dbs = await Promise.all(names.map((name) => openSecure(name, members)));
  await dbs[0]!.kv.put('k', 'v');
  expect(await Promise.all(dbs.map((db) => db.text.get('k')))).toEqual(['v', 'v', 'v']);

  const [port] = dbs[1]!.clientPorts;
  const own = ca.issue('someone');
  const tls = { ca: readFileSync(ca.cert), cert: readFileSync(own.cert), key: readFileSync(own.key) };
  const client = new Client({ endpoints: [`https://127.0.0.1:${port}`], tls });
  expect(await client.text.get('k')).toBe('v');
  client.close();
  expect(await get(port!, '/health', own)).toBe('{"health":"true","reason":""}');
  expect(await get(port!, '/health')).toBe('refused');
  // For peers, a certificate from the same CA is not sufficient.
  expect(await get(ports[0]!, '/', own)).toBe('refused');
});

test('an embedded member and two kvd members form a cluster over mTLS', async () => {
  const cluster = await KvdCluster.create(3);
  const urls = cluster.members.map(({ options }) => `https://127.0.0.1:${options.peerPort}`);
  const initial = names.map((name, i) => `${name}=${urls[i]}`).join(',');
  const kvds = cluster.members.slice(0, 2);
  for (const [i, kvd] of kvds.entries()) {
    const { cert, key } = ca.issue(names[i]!);
    const files = { 'peer-cert-file': cert, 'peer-key-file': key, 'peer-trusted-ca-file': ca.cert };
    const places = { 'listen-peer-urls': urls[i], 'initial-advertise-peer-urls': urls[i], 'initial-cluster': initial };
    const flags = Object.entries({ ...files, ...places, 'peer-cert-allowed-cn': names.join() });
    kvd.start({ flags: flags.map(([name, value]) => `--${name}=${value}`) });
  }
  try {
    const db = await openSecure('m3', Object.fromEntries(names.map((name, i) => [name, urls[i]!])));
    await db.kv.put('from', 'embedded');
    await Promise.all(kvds.map((kvd) => kvd.healthy()));
    for (const { endpoint } of kvds) {
      expect(await runKvctlHere({ args: ['get', 'from'] }, endpoint)).toMatchObject({ stdout: 'from\nembedded\n' });
    }
    // The quorum now depends on the embedded member.
    await kvds[0]!.kill('SIGTERM');
    expect(await runKvctlHere({ args: ['put', 'from', 'kvd'] }, kvds[1]!.endpoint)).toMatchObject({ code: 0 });
    expect(await db.text.get('from')).toBe('kvd');
  } finally {
    await cluster.close();
  }
});
