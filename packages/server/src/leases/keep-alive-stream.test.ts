import type { LeaseId } from '@quorate/base';
import { KvError, type LeaseKeepAliveRequest, type LeaseKeepAliveResponse, ResponseHeader } from '@quorate/proto';
import type { ServerStream } from '@quorate/rpc';
import { expect, test } from 'vitest';
import { KeepAliveStream } from './keep-alive-stream.ts';
import type { RenewalRequest } from './renewals.ts';

/** A keep-alive stream that records its renewal requests and what the client receives. */
function open() {
  const asked: RenewalRequest[] = [];
  const full = new Map<LeaseId, { resolve: (ttl: number) => void; reject: (error: unknown) => void }>();
  const seen: string[] = [];
  const network = { accepts: true, isPaused: false, revision: 1, hasState: true };
  let take!: (request: LeaseKeepAliveRequest) => void;
  let end!: () => void;
  let drain!: () => void;
  const stream: Pick<ServerStream<LeaseKeepAliveResponse>, 'send' | 'onDrain' | 'end' | 'fail'> = {
    send: ({ header, id, ttl }) => {
      seen.push(`${id} for ${ttl} at ${header?.revision}`);
      return network.accepts;
    },
    onDrain: (fn) => {
      drain = fn;
    },
    end: () => void seen.push('end'),
    fail: (error) => void seen.push((error as KvError).code),
  };
  new KeepAliveStream({
    requests: {
      onMessage: (fn) => {
        take = fn;
      },
      onEnd: (fn) => {
        end = fn;
      },
      pause: () => {
        network.isPaused = true;
      },
      resume: () => {
        network.isPaused = false;
      },
    },
    stream: stream as ServerStream<LeaseKeepAliveResponse>,
    header: () => {
      if (!network.hasState) throw new KvError('leaderChanged');
      return ResponseHeader.create({ revision: network.revision });
    },
    renew: (request) => void asked.push(request),
    renewSlowPath: (id) => new Promise((resolve, reject) => void full.set(id, { resolve, reject })),
  }).start();
  return { asked, full, seen, network, take: (id: LeaseId) => take({ id }), end: () => end(), drain: () => drain() };
}

test('responds to keep-alives in request order, each with the header from its arrival', () => {
  const { asked, seen, network, take } = open();
  take(1n);
  network.revision = 2;
  take(2n);
  take(3n);
  asked[1]!.renewed(20);
  expect(seen).toEqual([]);
  asked[0]!.renewed(10);
  expect(seen).toEqual(['1 for 10 at 1', '2 for 20 at 2']);
  asked[2]!.renewed(0);
  expect(seen.at(-1)).toBe('3 for 0 at 2');
});

test('forwards a keep-alive to the leader and holds back later responses', async () => {
  const { asked, full, seen, take } = open();
  take(1n);
  take(2n);
  asked[0]!.undecided();
  asked[1]!.renewed(20);
  expect(seen).toEqual([]);
  full.get(1n)!.resolve(10);
  await Promise.resolve();
  expect(seen).toEqual(['1 for 10 at 1', '2 for 20 at 1']);
});

test('ends the stream after the client half-closes and all responses are sent', () => {
  const { asked, seen, take, end } = open();
  take(1n);
  end();
  expect(seen).toEqual([]);
  asked[0]!.renewed(10);
  expect(seen).toEqual(['1 for 10 at 1', 'end']);
});

test('fails the stream once, after sending the responses that precede the error', async () => {
  const { asked, full, seen, take } = open();
  for (const id of [1n, 2n, 3n, 4n]) take(id);
  asked[0]!.undecided();
  asked[1]!.undecided();
  full.get(2n)!.reject(new KvError('permissionDenied'));
  asked[2]!.failed(new KvError('timeout'));
  await Promise.resolve();
  expect(seen).toEqual([]);
  full.get(1n)!.resolve(10);
  await Promise.resolve();
  asked[3]!.renewed(10);
  asked[3]!.undecided();
  expect(seen).toEqual(['1 for 10 at 1', 'permissionDenied']);
  expect(full.has(4n)).toBe(false);
});

test('fails the stream when a forwarded renewal times out, although an earlier one is still waiting', async () => {
  const { asked, full, seen, take } = open();
  for (const id of [1n, 2n]) take(id);
  for (const request of asked) request.undecided();
  full.get(2n)!.reject(new KvError('timeout'));
  await Promise.resolve();
  expect(seen).toEqual(['timeout']);
  full.get(1n)!.resolve(60);
  await Promise.resolve();
  expect(seen).toEqual(['timeout']);
});

test('stops reading while 1,000 keep-alives are in flight or the client is not reading', () => {
  const { asked, network, take, drain } = open();
  for (let i = 1; i <= 999; i++) take(BigInt(i));
  expect(network.isPaused).toBe(false);
  take(1_000n);
  expect(network.isPaused).toBe(true);
  network.accepts = false;
  asked[0]!.renewed(10);
  expect(network.isPaused).toBe(true);
  network.accepts = true;
  drain();
  expect(network.isPaused).toBe(false);
});

test('fails the stream if a renewal arrives while a snapshot is being installed', () => {
  const { asked, seen, network, take } = open();
  network.hasState = false;
  take(1n);
  network.hasState = true;
  take(2n);
  expect(seen).toEqual(['leaderChanged']);
  expect(asked).toEqual([]);
});
