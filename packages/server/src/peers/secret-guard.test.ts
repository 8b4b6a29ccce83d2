import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type ClientHttp2Session, type ClientHttp2Stream, connect, createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { silentLogger as logger } from '@quorate/base';
import { realClock as clock, freeUrl } from '@quorate/base/testing';
import { Status, services } from '@quorate/proto';
import { serviceHandlers } from '@quorate/rpc';
import { expect, onTestFinished, test } from 'vitest';
import { PeerSecrets } from './peer-secrets.ts';
import { PeerServer } from './peer-server.ts';
import { connectPeer } from './peer-wire.ts';

const { prove, ...otherMethods } = services.peer.methods;
const gzip = { 'grpc-encoding': 'gzip' };

function requiredSecrets(): PeerSecrets {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-secret-guard-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'secret');
  writeFileSync(file, 'x'.repeat(32));
  return new PeerSecrets({ file, isRequired: true }, logger);
}

/** An unauthenticated connection to a new peer port. */
async function connectToPeerPort(secrets?: PeerSecrets): Promise<ClientHttp2Session> {
  const url = await freeUrl();
  // Only members with `voters` add this method.
  const methods = serviceHandlers(services.peer, { seat: () => expect.unreachable() });
  const server = new PeerServer({ clock, logger, secrets, methods });
  await server.listen(url);
  const session = connect(url);
  onTestFinished(async () => {
    session.destroy();
    await server.stop();
  });
  return session;
}

/** Sends the headers of a call, and no body. */
function open(session: ClientHttp2Session, path: string, headers = {}): ClientHttp2Stream {
  return session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', ...headers }).resume();
}

async function statusOf(stream: ClientHttp2Stream): Promise<number> {
  const [headers] = await once(stream, 'response');
  return Number(headers['grpc-status']);
}

function messagePrefix(sizeBytes: number, compressedFlag = 0): Buffer {
  const prefix = Buffer.alloc(5, compressedFlag);
  prefix.writeUInt32BE(sizeBytes, 1);
  return prefix;
}

test('rejects every call of an unauthenticated peer before it sends a body', async () => {
  const session = await connectToPeerPort(requiredSecrets());
  for (const { path } of Object.values(otherMethods)) {
    expect(await statusOf(open(session, path)), path).toBe(Status.UNAUTHENTICATED);
    expect(await statusOf(open(session, path, gzip)), path).toBe(Status.UNAUTHENTICATED);
  }
});

test('rejects a Prove request that is compressed or larger than 4 KiB', async () => {
  const session = await connectToPeerPort(requiredSecrets());
  expect(await statusOf(open(session, prove.path, gzip))).toBe(Status.UNIMPLEMENTED);
  const large = open(session, prove.path);
  large.write(messagePrefix(4097));
  expect(await statusOf(large)).toBe(Status.RESOURCE_EXHAUSTED);
});

test('limits the unfinished Prove calls on a connection', async () => {
  const session = await connectToPeerPort(requiredSecrets());
  for (let i = 0; i < 4; i++) open(session, prove.path);
  expect(await statusOf(open(session, prove.path))).toBe(Status.RESOURCE_EXHAUSTED);
});

test('rejects compressed requests on a peer port without a secret', async () => {
  const session = await connectToPeerPort();
  expect(await statusOf(open(session, otherMethods.info.path, gzip))).toBe(Status.UNIMPLEMENTED);
});

const bomb = gzipSync(Buffer.alloc(1 << 20));

test.each([
  ['large', {}, messagePrefix(4097)],
  ['large after decompression', gzip, Buffer.concat([messagePrefix(bomb.length, 1), bomb])],
])('a connecting member rejects a Prove response that is %s', async (_name, headers, body) => {
  const server = createServer().listen(0, '127.0.0.1');
  server.on('stream', (stream) => {
    stream.on('error', () => {}).respond({ ':status': 200, 'content-type': 'application/grpc', ...headers });
    stream.write(body);
  });
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const connection = connectPeer(url, { clock, logger, secrets: requiredSecrets() });
  onTestFinished(() => {
    connection.close();
    server.close();
  });
  const call = connection.unary(otherMethods.info.path, Buffer.alloc(0), 30_000);
  await expect(call).rejects.toThrow(/larger than max.*4096/);
});
