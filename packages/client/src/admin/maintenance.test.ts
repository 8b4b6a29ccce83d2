import { pipeline } from 'node:stream/promises';
import { KvError, SnapshotResponse } from '@quorate/proto';
import { expect, test } from 'vitest';
import type { Caller } from '../calls/caller.ts';
import { Maintenance } from './maintenance.ts';

function snapshotOf(pieces: () => AsyncIterable<string>): Maintenance {
  async function* serverStream(): AsyncGenerator<SnapshotResponse> {
    for await (const piece of pieces()) yield SnapshotResponse.create({ blob: Buffer.from(piece) });
  }
  return new Maintenance({ serverStream } as unknown as Caller);
}

test('snapshotStream yields the bytes of the snapshot and propagates errors', async () => {
  const read: Buffer[] = [];
  const reader = async (bytes: AsyncIterable<Buffer>): Promise<void> => {
    for await (const piece of bytes) read.push(piece);
  };
  const whole = snapshotOf(async function* () {
    yield* ['the ', '', 'store'];
  });
  await pipeline(whole.snapshotStream(), reader);
  expect(Buffer.concat(read).toString()).toBe('the store');
  const broken = snapshotOf(async function* () {
    yield 'the ';
    throw new KvError('permissionDenied');
  });
  await expect(pipeline(broken.snapshotStream(), reader)).rejects.toMatchObject({ code: 'permissionDenied' });
});
