import { ManualClock } from '@quorate/base/testing';
import { RpcError } from '@quorate/client';
import { type BidiStream, type Channel, type LocalRead, Mailbox, valuesOnlyHeader } from '@quorate/client/internal';
import { emptyBytes, KeyValue, Status, services } from '@quorate/proto';
import { KeyTable, type TableSource, tableBytesOf } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import { expect, test, vi } from 'vitest';
import { AttachedChannel } from './attached-channel.ts';
import { encodeMessage, sharedPaths } from './shared-protocol.ts';

const { range, put } = services.kv.methods;
const attempt = { timeoutMs: undefined, signal: undefined, metadata: {} };
/** How far the owner's clocks are ahead. */
const offsetMs = 50_000;

/** Attaches to an owner whose key `k` has the value `old` at revision 2. */
function attach() {
  const clock = new ManualClock();
  const rows = new Map<number, Buffer>();
  const shape = { bucketCount: 1, rowBufferBytes: 64_000 };
  const buffer = new ArrayBuffer(tableBytesOf(shape));
  const table = new KeyTable(buffer, shape);
  const write = (key: string, value: string, main: number, hash = table.hashOf(key)): void => {
    const record = KeyValue.encode(KeyValue.create({ key: Buffer.from(key), value: Buffer.from(value) }));
    const rowKey = Buffer.from([...Array(7).fill(0), main, 0x5f, ...Array(8).fill(0)]);
    const row = Buffer.concat([Buffer.alloc(4), record]);
    row.writeUInt32BE(crc32c(Buffer.concat([rowKey, record]), 0) >>> 0);
    rows.set(main, row);
    table.put(hash, main, 0, main === 2);
    table.endUpdate(main);
  };
  write('k', 'old', 2);
  const mapped = { buffer, hasSameOwner: vi.fn(() => true), unmap: vi.fn() };
  const file = { read: (main: number) => rows.get(main), isReplaced: () => false, close: vi.fn() };
  const source: TableSource = { checksum: crc32c, openRows: async () => file, map: async () => mapped };
  const renew = vi.fn(async (_request: Buffer): Promise<Buffer> => {
    const time = { nowMs: clock.nowMs() + offsetMs, wallMs: clock.wallMs() + offsetMs };
    table.publish({ sentMs: time.nowMs, sentWallMs: time.wallMs }, 0, 0);
    return encodeMessage({ time, address: 'table' });
  });
  const unary: Channel['unary'] = async (path, request) =>
    path === sharedPaths.renewTable ? renew(request) : emptyBytes;
  const events = new Mailbox<Buffer>();
  const bidiStream = (): BidiStream => ({ responses: events, send: () => {}, end: () => {}, cancel: () => {} });
  const channel = new AttachedChannel({ unary, bidiStream } as Partial<Channel> as Channel, clock, source);
  const settle = (): Promise<void> => new Promise(setImmediate);
  /** Resolves with the values of a direct read, or sends the request. */
  const read = async (wanted: LocalRead, isValuesOnly = true): Promise<unknown> => {
    const page = channel.directReader.read(wanted, '', isValuesOnly);
    if (page === undefined)
      await channel.unary(range.path, emptyBytes, { ...attempt, metadata: { [valuesOnlyHeader]: 'true' } });
    clock.advance(0);
    await settle();
    return page === undefined ? 'request' : (await page).kvs.map((kv) => kv?.value).join();
  };
  const getAfter = (delayMs: number): Promise<unknown> => {
    clock.advance(delayMs);
    return read({ kind: 'key', form: 'text', key: 'k' });
  };
  return { clock, table, rows, write, mapped, file, events, channel, renew, read, getAfter };
}

test('reads directly for as long as the owner renews its lease, and for 400 ms afterward', async () => {
  const { renew, getAfter } = attach();
  const results: unknown[] = [];
  for (const delayMs of [0, 0, 100, 100, 100, 100]) results.push(await getAfter(delayMs));
  renew.mockReturnValue(new Promise(() => {}));
  for (const delayMs of [200, 198, 2]) results.push(await getAfter(delayMs));
  expect(results).toEqual(['request', ...Array(7).fill('old'), 'request']);
});

test('with a watch, sends the first get after each message to the owner, behind that message', async () => {
  const { table, events, channel, getAfter } = attach();
  const { responses } = channel.bidiStream(services.watch.methods.watch.path, attempt);
  for (let i = 0; i < 3; i++) await getAfter(0);
  table.countMessage();
  expect([await getAfter(0), await getAfter(0)]).toEqual(['request', 'old']);
  events.end();
  await responses.next();
  table.countMessage();
  expect(await getAfter(1)).toBe('old');
});

test('sends requests while a write is in flight', async () => {
  const { channel, getAfter } = attach();
  await getAfter(0);
  void channel.unary(put.path, emptyBytes, attempt);
  expect([await getAfter(0), await getAfter(0)]).toEqual(['request', 'old']);
});

test('sends requests once another process has owned the directory', async () => {
  const { mapped, getAfter } = attach();
  await getAfter(0);
  mapped.hasSameOwner.mockReturnValue(false);
  expect(await getAfter(0)).toBe('request');
});

test('sends a request if the row belongs to another key with the same hash', async () => {
  const { table, write, getAfter } = attach();
  await getAfter(0);
  write('x', 'other', 3, table.hashOf('k'));
  expect(await getAfter(0)).toBe('request');
});

test('reads an uncommitted row from the row buffer, unless that has been overwritten', async () => {
  const { table, rows, write, getAfter } = attach();
  await getAfter(0);
  write('k', 'new', 3);
  const row = rows.get(3)!;
  rows.clear();
  const results = [await getAfter(0)];
  table.buffer(table.hashOf('k'), 3, 0, row);
  table.endUpdate(3);
  results.push(await getAfter(0));
  for (let i = 0; i < 4_000; i++) table.buffer(1, 1, 0, Buffer.alloc(row.length));
  table.endUpdate(3);
  expect([...results, await getAfter(0)]).toEqual(['request', 'new', 'request']);
});

test('reads a past revision only if it is not compacted, and its keys have not changed since', async () => {
  const { clock, table, write, read, getAfter } = attach();
  const at = (revision: number, ...keys: string[]) => read({ kind: 'keys', form: 'text', keys, revision }, false);
  await getAfter(0);
  write('k', 'new', 3);
  table.endUpdate(4);
  const results = [await at(2, 'k'), await at(3, 'k'), await at(3, 'absent'), await at(4, 'absent'), await at(5, 'k')];
  table.publish({ sentMs: clock.nowMs() + offsetMs, sentWallMs: clock.wallMs() + offsetMs }, 0, 4);
  expect([...results, await at(3, 'k')]).toEqual(['request', 'new', 'request', '', 'request', 'request']);
});

test('releases the file with a table that was dropped, and both when it closes', async () => {
  const { table, mapped, file, channel, renew, getAfter } = attach();
  await getAfter(0);
  await getAfter(0);
  table.drop();
  renew.mockResolvedValue(encodeMessage({}));
  expect(await getAfter(100)).toBe('request');
  channel.close();
  expect([mapped.unmap, file.close].map(({ mock }) => mock.calls.length)).toEqual([1, 1]);
});

test('reports its last reads, and then stops renewing', async () => {
  const { clock, renew, getAfter } = attach();
  for (let i = 0; i < 3; i++) await getAfter(0);
  for (let i = 0; i < 5; i++) await new Promise((resolve) => setImmediate(resolve, clock.advance(1_000)));
  expect(renew.mock.calls.map(([request]) => JSON.parse(String(request)).getCount)).toEqual([0, 2]);
});

test('sends every get to the owner while renewals fail, and then reads directly', async () => {
  const { renew, getAfter } = attach();
  const failure = new RpcError({ status: Status.UNIMPLEMENTED, details: '', endpoint: '', sent: true });
  renew.mockRejectedValueOnce(failure).mockRejectedValueOnce(failure);
  const results: unknown[] = [];
  for (const delayMs of [0, 0, 100, 0, 100, 0]) results.push(await getAfter(delayMs));
  expect(results).toEqual([...Array(5).fill('request'), 'old']);
});
