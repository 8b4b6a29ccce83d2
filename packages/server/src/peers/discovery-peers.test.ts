import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger, silentMeter } from '@quorate/base';
import { realClock as clock, freeUrl } from '@quorate/base/testing';
import { BootstrapPeer, BootstrapState, PeerJoinResponse, PeerMember } from '@quorate/proto';
import { afterAll, afterEach, expect, test } from 'vitest';
import { GrpcPeerTransport } from './grpc-peer-transport.ts';
import type { JoinRequest, PeerHandler } from './peer-transport.ts';

const limitMs = 20_000;
const directory = mkdtempSync(join(tmpdir(), 'quorate-forming-'));
const secretFile = join(directory, 'secret');
writeFileSync(secretFile, 'the secret of this cluster, which is long enough');

const open: GrpcPeerTransport[] = [];
afterEach(async () => {
  for (const transport of open.splice(0)) await transport.stop();
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

async function listening(hasSecret = true): Promise<{ url: string; transport: GrpcPeerTransport }> {
  const url = await freeUrl();
  const secret = hasSecret ? { file: secretFile, isRequired: true } : undefined;
  const parts = { clock, logger: silentLogger, meter: silentMeter, version: 't' };
  const transport = new GrpcPeerTransport({ listenUrls: [url], advertiseUrls: [url], secret, ...parts });
  open.push(transport);
  await transport.listen();
  return { url, transport };
}

test('members without data exchange their state, and a running member assigns an ID on request', async () => {
  const [a, b, foreign] = [await listening(), await listening(), await listening(false)];
  const calls: string[] = [];
  const own = BootstrapPeer.create({ name: 'a', peerUrls: [a.url], incarnation: 1n });
  const state = BootstrapState.create({ own, expected: 3, token: 't', seen: [1n, 2n] });
  // Until discovery begins, it responds like any other starting member.
  await expect(b.transport.discovery.probe(a.url, [b.url], limitMs)).rejects.toThrow('the member is starting');
  a.transport.discovery.listen({
    state: () => state,
    calledFrom: (urls) => calls.push(...urls),
    calledByCluster: (caller) => calls.push(`cluster at ${caller}`),
  });
  expect(await b.transport.discovery.probe(a.url, [b.url], limitMs)).toEqual({ at: 'forming', state });
  expect(calls).toEqual([b.url]);
  // Members that do not use discovery see only that it has no cluster.
  await expect(b.transport.fetchInfo(a.url, limitMs)).rejects.toThrow('did not report a cluster');
  await expect(foreign.transport.discovery.probe(a.url, [], limitMs)).rejects.toThrow('requires the peer secret');

  const asked: JoinRequest[] = [];
  const handler: Partial<PeerHandler> = {
    rejectionOf: () => undefined,
    peerUrls: () => [a.url],
    info: () => ({ members: [PeerMember.create({ id: 5n })], leader: 5n, appliedIndex: 4, neededVersion: '0.1.0' }),
    join: async (request) => {
      asked.push(request);
      return PeerJoinResponse.create({ id: 9n });
    },
  };
  await a.transport.start({ clusterId: 7n, memberId: 5n, incarnation: 1n }, handler as PeerHandler);
  const met = await b.transport.discovery.probe(a.url, [b.url], limitMs);
  expect(met).toMatchObject({ at: 'running', info: { clusterId: 7n, memberId: 5n, leader: 5n } });
  const query = { name: 'b', peerUrls: [b.url], incarnation: 2n, replace: true };
  expect(await b.transport.discovery.join(a.url, { clusterId: 7n, memberId: 5n }, query, limitMs)).toMatchObject({
    id: 9n,
  });
  expect(asked).toEqual([query]);
  const other = b.transport.discovery.join(a.url, { clusterId: 8n, memberId: 5n }, query, limitMs);
  await expect(other).rejects.toThrow('cluster ID mismatch');
  const without = foreign.transport.discovery.join(a.url, { clusterId: 7n, memberId: 5n }, query, limitMs);
  await expect(without).rejects.toThrow('requires the peer secret');
});

test.each([true, false])(
  'a member without data detects that a cluster is connecting to it (secret: %s)',
  async (hasSecret) => {
    const [empty, running] = [await listening(hasSecret), await listening(hasSecret)];
    const caller = new Promise<string>((calledByCluster) => {
      empty.transport.discovery.listen({ state: () => BootstrapState.create(), calledFrom: () => {}, calledByCluster });
    });
    const handler: Partial<PeerHandler> = { peerUrls: () => [running.url], unreachable: () => {} };
    await running.transport.start({ clusterId: 7n, memberId: 5n, incarnation: 1n }, handler as PeerHandler);
    running.transport.setPeers([{ id: 6n, urls: [empty.url] }]);
    // With a secret, the call ends before the caller sends its URLs.
    expect(await caller).toBe(hasSecret ? '127.0.0.1' : running.url);
  },
);
