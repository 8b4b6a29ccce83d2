import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, createServer as createTlsServer } from 'node:tls';
import { type Logger, type MemberId, silentLogger, silentMeter } from '@quorate/base';
import { realClock as clock, freePort } from '@quorate/base/testing';
import { Message, PeerMember, Snapshot, SnapshotMetadata } from '@quorate/proto';
import { selfSignedFiles, type TlsSettings, tlsDefaults } from '@quorate/rpc/tls';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { StartError } from '../common/start-error.ts';
import { GrpcPeerTransport } from './grpc-peer-transport.ts';
import { type Challenge, PeerSecrets } from './peer-secrets.ts';
import type { PeerHandler } from './peer-transport.ts';

const [old, young] = ['the old secret of this cluster, long enough', 'the young secret of this cluster, as long'];
/** Timeout for requests that complete immediately, generous enough for a loaded host. */
const limitMs = 20_000;

let directory: string;
const open: GrpcPeerTransport[] = [];
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-peer-secret-'));
});
afterEach(async () => {
  for (const transport of open.splice(0)) await transport.stop();
  rmSync(directory, { recursive: true });
});

function write(name: string, ...lines: string[]): string {
  const path = join(directory, name);
  writeFileSync(path, lines.join('\n'));
  return path;
}

interface Settings {
  /** Lines of the secret file. If omitted, the member has no secrets. */
  readonly secrets?: readonly string[];
  readonly isRequired?: boolean;
  readonly tls?: TlsSettings;
  readonly logger?: Logger;
}

/** A running member, and a way to send it requests. */
async function started(id: MemberId, { secrets, isRequired = true, tls, logger = silentLogger }: Settings) {
  const port = await freePort();
  const url = `${tls === undefined ? 'http' : 'https'}://127.0.0.1:${port}`;
  const secret = secrets && { file: write(`${id}`, ...secrets), isRequired };
  const parts = { clock, logger, meter: silentMeter, version: 't' };
  const transport = new GrpcPeerTransport({ listenUrls: [url], advertiseUrls: [url], tls, secret, ...parts });
  open.push(transport);
  const failures: string[] = [];
  const snapshot = Snapshot.create({ metadata: SnapshotMetadata.create({ index: 40 }) });
  const handler: Partial<PeerHandler> = {
    connected: () => {},
    unreachable: () => void failures.push('unreachable'),
    rejectionOf: () => undefined,
    isMember: () => true,
    peerUrls: () => [url],
    info: () => ({ members: [PeerMember.create({ id })], leader: 1n, appliedIndex: 4, neededVersion: '0.1.0' }),
    state: async () => ({ message: Message.create({ snapshot }), chunks: (async function* () {})() }),
  };
  const identity = { clusterId: 7n, memberId: id, incarnation: id };
  await transport.start(identity, handler as PeerHandler);
  return { id, url, transport, identity, failures };
}

type Member = Awaited<ReturnType<typeof started>>;

/** Sends every type of peer request, and returns "ok" or the error for each. */
async function outcomes(from: Member, to: Member, url = to.url): Promise<string[]> {
  const outcome = (asked: Promise<unknown>): Promise<string> =>
    asked.then(
      () => 'ok',
      ({ message }: Error) => message,
    );
  from.failures.length = 0;
  from.transport.setPeers([{ id: to.id, urls: [url] }]);
  return Promise.all([
    outcome(from.transport.fetchInfo(url, limitMs)),
    outcome(from.transport.fetchState(url, { own: from.identity, peer: to.id })),
    vi.waitUntil(() => (from.transport.connectedSinceMs(to.id) === undefined ? from.failures[0] : 'ok'), limitMs),
  ]);
}

const all = ['ok', 'ok', 'ok'];
const refused = (reason: string): string[] => [reason, reason, 'unreachable'];

test('accepts all peer requests when both sides share at least one secret', async () => {
  const b = await started(2n, { secrets: ['# until spring', old, '', young] });
  for (const [id, secrets] of [[old], [young], ['another secret, that the other lacks', young]].entries()) {
    expect(await outcomes(await started(BigInt(id + 3), { secrets }), b)).toEqual(all);
  }
});

test('rejects and logs all peer requests without the required secret', async () => {
  const warn = vi.fn<Logger['warn']>();
  const b = await started(2n, { secrets: [old], logger: { ...silentLogger, warn } });
  const reason = 'this member requires the peer secret';
  expect(await outcomes(await started(1n, {}), b)).toEqual(refused(reason));
  const fields = { remote: '127.0.0.1' };
  expect(warn.mock.calls).toEqual([['rejected a connection without the peer secret', fields]]);
});

test('rejects all peer requests with a different secret', async () => {
  const b = await started(2n, { secrets: [old] });
  const reason = 'this member has a different peer secret';
  expect(await outcomes(await started(1n, { secrets: [young] }), b)).toEqual(refused(reason));
});

test('a member that requires the secret sends no requests to a peer that cannot prove it', async () => {
  const reason = 'the peer does not have the peer secret: start it with --peer-secret-file';
  expect(await outcomes(await started(1n, { secrets: [old] }), await started(2n, {}))).toEqual(refused(reason));
});

test('while the secret is optional, members communicate with the same, a different or no secret', async () => {
  const introducing = { secrets: [old], isRequired: false };
  const [a, without, other] = [
    await started(1n, introducing),
    await started(2n, {}),
    await started(3n, { secrets: [young], isRequired: false }),
  ];
  for (const [from, to] of [
    [a, without],
    [without, a],
    [a, other],
    [other, a],
  ] as const) {
    expect(await outcomes(from, to)).toEqual(all);
  }
  expect(await outcomes(a, await started(4n, { secrets: [old] }))).toEqual(all);
});

test('reloads the secret file without a restart', async () => {
  const [a, b] = [await started(1n, { secrets: [old] }), await started(2n, { secrets: [old] })];
  for (const [file, ...secrets] of [
    ['1', old, young],
    ['2', old, young],
    ['1', young],
    ['2', young],
  ] as const) {
    write(file, ...secrets);
    expect(await a.transport.fetchInfo(b.url, limitMs)).toMatchObject({ memberId: 2n });
  }
  const late = await started(3n, { secrets: [old] });
  await expect(late.transport.fetchInfo(b.url, limitMs)).rejects.toThrow('this member has a different peer secret');
});

test('the secret defeats a TLS man-in-the-middle even without certificate verification', async () => {
  const files = selfSignedFiles({ directory, hosts: [], years: 1, wallMs: Date.now(), logger: silentLogger });
  const tls = { ...tlsDefaults, ...files, isSelfSigned: true };
  const [a, b] = [await started(1n, { secrets: [old], tls }), await started(2n, { secrets: [old], tls })];
  const options = { cert: readFileSync(files.certFile), key: readFileSync(files.keyFile), ALPNProtocols: ['h2'] };
  const between = createTlsServer(options, (socket) => {
    const { hostname: host, port } = new URL(b.url);
    const onward = connect({ host, port: Number(port), rejectUnauthorized: false, ALPNProtocols: ['h2'] });
    for (const end of [socket, onward]) end.on('error', () => {});
    socket.pipe(onward).pipe(socket);
  });
  await new Promise<void>((resolve) => between.listen(0, '127.0.0.1', resolve));
  const url = `https://127.0.0.1:${(between.address() as AddressInfo).port}`;
  try {
    const reason = 'this member has a different peer secret, or a proxy terminates the TLS connection';
    expect(await outcomes(a, b, url)).toEqual(refused(reason));
    expect(await outcomes(a, b)).toEqual(all);
  } finally {
    between.close();
  }
});

test('a proof is bound to one side, nonce pair, member and channel', () => {
  const secrets = new PeerSecrets({ file: write('file', old), isRequired: true }, silentLogger);
  const [a, b] = [Buffer.alloc(32, 'a'), Buffer.alloc(32, 'b')];
  const challenge: Challenge = { nonces: [a, b], to: 1n, channel: a };
  const proofs = secrets.prove('connects', challenge);
  expect(secrets.accept('connects', challenge, proofs)).toBe(true);
  expect(secrets.accept('reached', challenge, proofs)).toBe(false);
  const others: Partial<Challenge>[] = [{ nonces: [b, a] }, { to: 0n }, { channel: b }, { channel: Buffer.alloc(0) }];
  for (const other of others) expect(secrets.accept('connects', { ...challenge, ...other }, proofs)).toBe(false);
  expect(secrets.accept('connects', challenge, [Buffer.alloc(0), ...proofs.map((proof) => proof.subarray(1))])).toBe(
    false,
  );
});

test.each([
  ['the file contains no secret; generate one with: openssl rand -base64 32', []],
  ['the file contains no secret', ['# a comment']],
  ['the secret on line 2 has fewer than 32 characters', ['', 'changeme']],
  ['line 1 contains characters other than printable ASCII', ['ein Geheimnis, das lang genug wäre, um zu gelten']],
  ['the file contains more than 16 secrets', Array<string>(17).fill(old)],
])('rejects a secret file because %s', (reason, lines) => {
  const file = write('file', ...lines);
  const make = (): PeerSecrets => new PeerSecrets({ file, isRequired: true }, silentLogger);
  expect(make).toThrow(StartError);
  expect(make).toThrow(`cannot use the peer secret file: ${file}: ${reason}`);
});

test('reads a secret file written on Windows, and names a missing file in the error', () => {
  const of = (name: string): PeerSecrets =>
    new PeerSecrets({ file: join(directory, name), isRequired: true }, silentLogger);
  write('plain', old, young);
  write('windows', `\ufeff${old}\r`, `${young}\r`, '');
  const challenge: Challenge = { nonces: [Buffer.alloc(32), Buffer.alloc(32)], to: 1n, channel: Buffer.alloc(0) };
  expect(of('windows').prove('reached', challenge)).toEqual(of('plain').prove('reached', challenge));
  expect(() => of('nowhere')).toThrow(/^cannot use the peer secret file: open .*nowhere: no such file or directory$/);
});

test.each([
  ['a byte order mark and CRLF', Buffer.from(`\ufeff${old}\r\n`)],
  ['UTF-16', Buffer.from(`\ufeff# clé\r\n${old}\r\n`, 'utf16le')],
  ['a comment in Latin-1', Buffer.from(`# clé\r${old}\r`, 'latin1')],
])('derives the same secret from a file with %s', (_, bytes) => {
  const challenge: Challenge = { nonces: [Buffer.alloc(32), Buffer.alloc(32)], to: 1n, channel: Buffer.alloc(0) };
  const proofsOf = (file: string): Buffer[] =>
    new PeerSecrets({ file, isRequired: true }, silentLogger).prove('connects', challenge);
  writeFileSync(join(directory, 'saved'), bytes);
  expect(proofsOf(join(directory, 'saved'))).toEqual(proofsOf(write('clean', old)));
});
