import { Server, type ServerUnaryCall, type sendUnaryData } from '@grpc/grpc-js';
import { sleep } from '@quorate/base';
import {
  IdentifiedWrite,
  type KvErrorCode,
  kvErrors,
  kvService,
  OpenSessionResponse,
  openSessionMethod,
  PutRequest,
  PutResponse,
  Status,
  services,
  sessionSlotsMax,
} from '@quorate/proto';
import { expect, onTestFinished, test } from 'vitest';
import { Client } from '../client.ts';
import { RpcError } from '../common/errors.ts';
import { fakeClient, rejection } from '../testing/fake-client.ts';
import { bind, rawCodec } from '../testing/grpc-server.ts';
import { grpcTransport } from '../transport/grpc-channel.ts';
import type { ClientOptions } from './client-options.ts';

const probePaths = [services.health.methods.check.path, services.cluster.methods.memberList.path];
const ttlMs = 60_000;
const lost = new RpcError({ status: Status.UNAVAILABLE, details: 'Connection dropped', endpoint: '', sent: true });
const unknownService = new RpcError({ status: Status.UNIMPLEMENTED, details: 'unknown', endpoint: '', sent: true });

function errorOf(code: KvErrorCode): RpcError {
  return new RpcError({ status: kvErrors[code].status, details: kvErrors[code].message, endpoint: '', sent: true });
}

/** A client whose members fail the next session requests and writes as scripted. */
function scripted(endpoints = ['a:1'], options: Partial<ClientOptions> = {}) {
  const fake = fakeClient(endpoints, options);
  const failures = { open: [] as (RpcError | undefined)[], write: [] as (RpcError | undefined)[] };
  /** `open`, `plain`, or a request ID as `session.slot.sequence.attempt`. */
  const calls: string[] = [];
  let session = 0;
  fake.network.hasSessions = true;
  for (const endpoint of endpoints) fake.network.behavior.set(endpoint, 'serves');
  fake.network.serveUnary = (_endpoint, path, request) => {
    if (probePaths.includes(path)) return Buffer.of();
    const isOpen = path === openSessionMethod.path;
    const id = !isOpen && path.startsWith('/quoratepb.') ? IdentifiedWrite.decode(request).requestId : undefined;
    calls.push(isOpen ? 'open' : id ? [id.session, id.slot, id.sequence, id.attempt].join('.') : 'plain');
    const failure = (isOpen ? failures.open : failures.write).shift();
    if (failure !== undefined) throw failure;
    return isOpen ? OpenSessionResponse.encode(OpenSessionResponse.create({ session: ++session, ttlMs })) : Buffer.of();
  };
  const put = (call = {}) => fake.client.kv.put('k', 'v', {}, call);
  const succeeds = async (write: Promise<unknown>): Promise<void> => {
    expect(await fake.clock.outcome(write)).toMatchObject({ status: 'fulfilled' });
  };
  return { ...fake, failures, calls, put, succeeds };
}

test('retries the first write under one ID, also on another endpoint', async () => {
  const { failures, calls, put, succeeds, at } = scripted(['a:1', 'b:1']);
  failures.write.push(lost, errorOf('timeout'), errorOf('tooManyRequests'), unknownService);
  await succeeds(put());
  expect(calls).toEqual(['open', '1.0.1.0', '1.0.1.1', '1.0.1.2', '1.0.1.3', '1.0.1.4']);
  expect(new Set(at()).size).toBe(2);
});

test('logs in again if its token cannot open a session, and then sends the write with an ID', async () => {
  const { failures, calls, put, succeeds } = scripted(['a:1'], { username: 'ann', password: 'secret' });
  failures.open.push(errorOf('invalidAuthToken'));
  await succeeds(put());
  // The plain calls are the logins.
  expect(calls).toEqual(['plain', 'open', 'plain', 'open', '1.0.1.0']);
});

test('concurrent writes share one session in order, and reuse its slots', async () => {
  const { calls, put, succeeds } = scripted();
  await succeeds(Promise.all([put(), put({ timeoutMs: 500 }), put()]));
  await succeeds(put());
  expect(calls).toEqual(['open', '1.0.1.0', '1.1.2.0', '1.2.3.0', '1.2.4.0']);
});

test('sends writes beyond the last slot without an ID', async () => {
  const { calls, put, succeeds } = scripted();
  await succeeds(Promise.all(Array.from({ length: sessionSlotsMax + 1 }, () => put())));
  expect(calls.slice(-2)).toEqual([`1.${sessionSlotsMax - 1}.${sessionSlotsMax}.0`, 'plain']);
});

test.for([unknownService, errorOf('notCapable')])('does not retry without a session: %s', async (refusal) => {
  const { clock, failures, calls, put, succeeds } = scripted();
  failures.open.push(refusal);
  failures.write.push(lost);
  expect(await rejection(clock, put())).toBe(lost);
  await succeeds(put());
  await succeeds(new Promise((resolve) => clock.after(1_000, () => resolve(put()))));
  expect(calls).toEqual(['open', 'plain', 'plain', 'open', '1.0.1.0']);
});

test.for(['h2', 'grpc-js'])('sends each write once to a server that has only the etcd API (%s)', async (name) => {
  const received: string[] = [];
  const put = ({ request }: ServerUnaryCall<Buffer, Buffer>, reply: sendUnaryData<Buffer>): void => {
    const key = PutRequest.decode(request).key.toString();
    received.push(key);
    if (key === 'lost') reply({ code: Number(Status.UNAVAILABLE), details: kvErrors.timeout.message });
    else reply(null, PutResponse.encode(PutResponse.create()));
  };
  const server = new Server();
  onTestFinished(() => server.forceShutdown());
  const { path } = kvService.methods.put;
  server.addService({ put: { path, requestStream: false, responseStream: false, ...rawCodec } }, { put });
  const endpoints = [`127.0.0.1:${await bind(server)}`];
  const client = new Client(name === 'h2' ? { endpoints } : { endpoints, transport: grpcTransport() });
  onTestFinished(() => client.close());

  await client.kv.put('first', 'v');
  await expect(client.kv.put('lost', 'v')).rejects.toMatchObject({ code: 'timeout' });
  await client.kv.put('last', 'v');
  expect(received).toEqual(['first', 'lost', 'last']);
});

test('falls back to a plain write, which is not retried, when an older server takes over', async () => {
  const { clock, failures, calls, put } = scripted();
  failures.write.push(unknownService, lost);
  expect(await rejection(clock, put())).toBe(lost);
  expect(calls).toEqual(['open', '1.0.1.0', 'plain']);
});

test('never sends a write of unknown outcome without its ID, and gives up after 100 attempts', async () => {
  const { clock, failures, calls, put } = scripted();
  failures.write.push(lost, ...Array.from({ length: 100 }, () => unknownService));
  expect(await rejection(clock, put())).toBe(lost);
  expect(calls.slice(1).filter((call) => !call.startsWith('1.0.1.'))).toEqual([]);
  expect(calls).toHaveLength(101);
});

test('retries for ten seconds, not counting the wait on a connection that is then lost', async () => {
  const { clock, network, calls, put } = scripted();
  const serve = network.serveUnary;
  const timeout = errorOf('timeout');
  const failures = [{ afterMs: 20_000, error: lost }, ...Array(9).fill({ afterMs: 7_000, error: timeout })];
  network.serveUnary = (endpoint, path, request) => {
    const response = serve(endpoint, path, request);
    if (path === openSessionMethod.path) return response;
    const { afterMs, error } = failures.shift();
    return sleep(clock, afterMs).then(() => Promise.reject(error));
  };
  expect(await rejection(clock, put())).toMatchObject({ code: 'timeout' });
  expect(calls).toEqual(['open', '1.0.1.0', '1.0.1.1', '1.0.1.2']);
});

test('opens a new session if the first attempt finds it expired', async () => {
  const { failures, calls, put, succeeds } = scripted();
  failures.write.push(errorOf('requestIdExpired'));
  await succeeds(put());
  expect(calls).toEqual(['open', '1.0.1.0', 'open', '2.0.1.0']);
});

test('resends the writes of an expired session before those that began later', async () => {
  const { clock, client, network, put, succeeds } = scripted();
  await succeeds(put());
  const serve = network.serveUnary;
  const applied: string[] = [];
  network.serveUnary = async (endpoint, path, request) => {
    const isWrite = path.startsWith('/quoratepb.') && path !== openSessionMethod.path;
    const write = isWrite ? IdentifiedWrite.decode(request) : undefined;
    await sleep(clock, 10);
    if (write?.requestId?.session === 1) throw errorOf('requestIdExpired');
    if (write !== undefined) applied.push(String(write.put!.value));
    return serve(endpoint, path, request);
  };
  const values = ['0', '1', '2', '3', '4', '5'];
  await succeeds(Promise.all(values.map((value, i) => sleep(clock, 3 * i).then(() => client.kv.put('k', value)))));
  expect(applied).toEqual(values);
});

test('replaces a session that could expire during a write', async () => {
  const { clock, calls, put, succeeds } = scripted();
  await succeeds(put());
  await succeeds(new Promise((resolve) => clock.after(ttlMs / 2, () => resolve(put()))));
  expect(calls).toEqual(['open', '1.0.1.0', 'open', '2.0.1.0']);
});

test.for(['requestIdExpired', 'permissionDenied', 'corrupt', 'requestTooLarge'] as const)(
  'reports an unknown outcome if a retry fails with %s',
  async (code) => {
    const { clock, failures, calls, put } = scripted();
    failures.write.push(lost, errorOf(code));
    expect(await rejection(clock, put())).toBe(lost);
    expect(calls).toEqual(['open', '1.0.1.0', '1.0.1.1']);
  },
);

test.for(['noSpace', 'leaseNotFound'] as const)('reports %s from a retry as the result', async (code) => {
  const { clock, failures, put } = scripted();
  failures.write.push(lost, errorOf(code));
  expect(await rejection(clock, put())).toMatchObject({ code });
});

test('retry "never" sends one plain write, and "always" outlives its session', async () => {
  const { clock, failures, calls, put, succeeds } = scripted();
  failures.write.push(lost, lost, errorOf('requestIdExpired'));
  expect(await rejection(clock, put({ retry: 'never' }))).toBe(lost);
  await succeeds(put({ retry: 'always' }));
  expect(calls).toEqual(['plain', 'open', '1.0.1.0', '1.0.1.1', 'open', '2.0.1.0']);
});

test('requireLeader still fails immediately', async () => {
  const { clock, failures, calls, put } = scripted();
  failures.open.push(errorOf('noLeader'));
  failures.write.push(errorOf('noLeader'));
  for (const _ of 'ab')
    expect(await rejection(clock, put({ requireLeader: true }))).toMatchObject({ code: 'noLeader' });
  expect(calls).toEqual(['open', 'open', '1.0.1.0']);
});

test('a write that times out while it waits for a session was not sent', async () => {
  const { clock, network, put } = scripted();
  network.dropsRequest = (path) => path === openSessionMethod.path;
  expect(await rejection(clock, put({ timeoutMs: 100 }))).toMatchObject({
    status: Status.DEADLINE_EXCEEDED,
    sent: false,
  });
  expect(network.seen[0]!.attempt.signal?.aborted).toBe(true);
});

test('closing the client completes a write that waits for its session', async () => {
  const { client, network, calls, put, succeeds } = scripted();
  await succeeds(client.kv.get('k'));
  const serve = network.serveUnary;
  network.serveUnary = (...args) => {
    expect(network.closed).toEqual([]);
    return serve(...args);
  };
  const write = put();
  client.close();
  await succeeds(write);
  expect([calls, network.closed]).toEqual([['plain', 'open', '1.0.1.0'], ['a:1']]);
});
