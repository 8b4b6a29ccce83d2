/** How long reads interact with cancellation and compaction, on virtual time. */
import { MemoryBackendFactory } from '@quorate/backend';
import { noCrashPoints, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { noLeases, Store } from '@quorate/mvcc';
import {
  type KeyValue,
  type KvError,
  RangeRequest,
  RangeRequestSortTarget,
  RangeResponse,
  RangeStreamResponse,
  RequestOp,
  TxnRequest,
  TxnResponse,
} from '@quorate/proto';
import { cancelCall, listenForCancel, type ServerCall } from '@quorate/rpc';
import { crc32c } from '@quorate/wal';
import { beforeEach, describe, expect, test } from 'vitest';
import { HeaderSource } from '../consensus/response-header.ts';
import type { StateMachine } from '../state/state-machine.ts';
import { RangeServer } from './range-server.ts';

const keyCount = 2_000;
const all = RangeRequest.create({ key: Buffer.of(0), rangeEnd: Buffer.of(0) });

let clock: ManualClock;
let store: Store;
let server: RangeServer;
let client: FakeCall;

/** One object that acts as the call, its reply and its stream. */
class FakeCall {
  cancelled = false;
  cancelListeners: (() => void)[] | undefined;
  isReading = true;
  readonly kvs: KeyValue[] = [];
  /** `ok`, or the error code. */
  outcome: string | undefined;
  drain = (): void => {};

  onCancel(fn: () => void): void {
    listenForCancel(this, fn);
  }

  onDrain(fn: () => void): void {
    this.drain = fn;
  }

  pieces(pieces: readonly Buffer[]): void {
    this.kvs.push(...RangeResponse.decode(Buffer.concat(pieces)).kvs);
    this.end();
  }

  encoded(bytes: Buffer): void {
    this.kvs.push(...TxnResponse.decode(bytes).responses[0]!.responseRange!.kvs);
    this.end();
  }

  sendEncoded(bytes: Buffer): boolean {
    this.kvs.push(...RangeStreamResponse.decode(bytes).rangeResponse!.kvs);
    return this.isReading;
  }

  end(): void {
    this.outcome = 'ok';
  }

  fail(error: KvError): void {
    this.outcome = error.code;
  }
}

const call = (): ServerCall => client as unknown as ServerCall;
const reads = {
  range: () => server.range(all, client as never, call()),
  'sorted range': () => server.range({ ...all, sortTarget: RangeRequestSortTarget.VALUE }, client as never, call()),
  txn: () =>
    server.txn(TxnRequest.create({ success: [RequestOp.create({ requestRange: all })] }), client as never, call()),
  stream: () => server.stream(all, call(), client as never),
};

function putAll(value: string): void {
  const txn = store.write();
  for (let i = 0; i < keyCount; i++) txn.put(`key/${i}`, Buffer.from(value), 0n);
  txn.end();
}

function overwriteAndCompact(): Promise<void> {
  putAll('new');
  return store.compact(store.currentRevision).done;
}

beforeEach(async () => {
  clock = new ManualClock();
  const backend = await new MemoryBackendFactory().open('db');
  const tools = { clock, logger: silentLogger, meter: silentMeter, crash: noCrashPoints };
  const onFatal = (error: unknown): never => {
    throw error;
  };
  store = await clock.settle(Store.open({ ...tools, backend, leases: noLeases, checksum: crc32c, onFatal }));
  putAll('old');
  client = new FakeCall();
  // Transaction slices are time-based, so this clock advances 2 ms on every read.
  let looks = 0;
  server = new RangeServer({
    clock: {
      nowMs: () => clock.nowMs() + 2 * looks++,
      wallMs: () => clock.wallMs(),
      after: (delayMs, fn) => clock.after(delayMs, fn),
      soon: (fn) => clock.soon(fn),
    },
    headers: new HeaderSource(7n, 8n),
    state: () => ({ store }) as StateMachine,
    expensive: { record: () => {} },
  });
});

describe.each(Object.entries(reads))('a %s', (_name, read) => {
  test('returns its own revision under repeated compactions, which finish afterward', async () => {
    read();
    const compactions: Promise<void>[] = [];
    while (client.outcome === undefined) {
      if (compactions.length < 10) compactions.push(overwriteAndCompact());
      clock.step();
    }
    expect(client.outcome).toBe('ok');
    expect(client.kvs.map(({ value }) => String(value))).toEqual(Array(keyCount).fill('old'));
    await clock.settle(Promise.all(compactions));
    expect(store.historyCount).toBe(0);
  });

  test('stops at its next slice when canceled, and lets compaction proceed', async () => {
    read();
    const received = client.kvs.length;
    cancelCall(client);
    await clock.settle(overwriteAndCompact());
    expect([client.outcome, client.kvs.length, store.historyCount]).toEqual(['requestCanceled', received, 0]);
  });
});

test('an invalid range does not block compaction', async () => {
  server.range({ ...all, sortOrder: 9 }, client as never);
  await clock.settle(overwriteAndCompact());
  expect([client.outcome, store.historyCount]).toEqual(['invalidSortOption', 0]);
});

test('a stream stops delaying compaction after waiting 10 s in total for its client', async () => {
  client.isReading = false;
  reads.stream();
  const compaction = overwriteAndCompact();
  clock.advance(6_000);
  client.drain();
  clock.advance(3_000);
  expect(store.historyCount).toBe(keyCount);
  await clock.run(2_000);
  expect(store.historyCount).toBe(0);
  await clock.settle(compaction);
  client.drain();
  clock.advance(1);
  expect(client.outcome).toBe('compacted');
});

test('a blocked stream lets compaction proceed as soon as it is canceled', async () => {
  client.isReading = false;
  reads.stream();
  void overwriteAndCompact();
  cancelCall(client);
  await clock.run(1_000);
  expect(store.historyCount).toBe(0);
});
