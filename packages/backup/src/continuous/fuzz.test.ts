/**
 * Mutates the files of a valid backup. Repairing the checksums lets mutations reach the decoders.
 */
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { type MemoryDisk, UnsupportedError } from '@quorate/base';
import { applyEdits, type Edit, edits, fuzz, fuzzing } from '@quorate/base/testing';
import fc from 'fast-check';
import { beforeAll, expect, test } from 'vitest';
import { BackupError } from '../backup-error.ts';
import { copyOf, restoredFrom, TestBackup, writeFile } from '../testing/test-backup.ts';
import { listSeries } from './catalog.ts';
import { encodeFrame, FrameType, frameHeaderBytes, frameSize, isTornWrite } from './change-format.ts';
import { listChanges } from './change-log.ts';
import { listContents } from './contents.ts';
import { openState, type StateSelector } from './select-state.ts';
import { verifyBackup } from './verify.ts';
import { snapshotPieces } from './write-snapshot.ts';

const backup = new TestBackup();
const names = { full: '', changes: '' };

beforeAll(async () => {
  const { cluster, clock, disk } = backup;
  cluster.leases.set(1n, 60).set(2n, 90);
  cluster.users.set('root', 'hash');
  for (let i = 0; i < 8; i++) {
    const lease = BigInt(i % 3);
    cluster.write([
      { key: `k${i % 3}`, value: `value ${i}`, lease },
      { key: `k${(i + 1) % 3}`, value: i % 2 === 0 ? undefined : '' },
    ]);
    if (i >= 3) await backup.once();
    clock.advance(1_000);
  }
  const { fulls, changes } = (await listSeries(disk))[0]!;
  Object.assign(names, { full: fulls[0]!.name, changes: changes[0]!.name });
});

async function mutatedCopy(name: string, mutate: (bytes: Buffer) => Buffer): Promise<MemoryDisk> {
  const copy = await copyOf(backup.disk);
  await writeFile(copy, name, mutate(copy.contents().get(name)!));
  return copy;
}

function ignoreRejection(error: unknown): undefined {
  if (!(error instanceof BackupError || error instanceof UnsupportedError)) throw error;
}

/**
 * Runs everything that reads a backup. Each must succeed, or reject the backup with a clear error.
 */
async function readEverything(disk: MemoryDisk): Promise<void> {
  const exportState = async (selector: StateSelector): Promise<void> => {
    const { state } = await openState(disk, selector);
    for await (const _ of snapshotPieces(state));
  };
  await listContents(disk).catch(ignoreRejection);
  await listChanges(disk, { series: await listSeries(disk), prefix: '' }, () => undefined).catch(ignoreRejection);
  await verifyBackup(disk).catch(ignoreRejection);
  for (const selector of [{}, { revision: 3 }, { timeMs: backup.clock.wallMs() - 3_000 }]) {
    await exportState(selector).catch(ignoreRejection);
  }
}

test('a mutated file yields a state of the cluster, or an error', fuzzing, async () => {
  await fuzz(fc.tuple(fc.constantFrom('changes', 'changes', 'full'), edits()), 200, async ([kind, changes]) => {
    const disk = await mutatedCopy(names[kind], (bytes) => applyEdits(bytes, changes));
    await readEverything(disk);
    const restored = await restoredFrom(disk).catch(ignoreRejection);
    if (restored !== undefined) expect(restored.kvs).toEqual(backup.cluster.stateAt(restored.revision));
  });
});

test('a mutated change file with valid checksums is read or rejected', fuzzing, async () => {
  const mutate = (bytes: Buffer, index: number, changes: readonly Edit[]): Buffer => {
    const parts = [bytes.subarray(0, bytes.indexOf('\n\n') + 2)];
    for (let at = parts[0]!.length; at < bytes.length; at += parts.at(-1)!.length) {
      parts.push(bytes.subarray(at, at + frameSize(bytes.subarray(at))));
    }
    const i = index % parts.length;
    parts[i] = i === 0 ? mutateHeader(parts[0]!, changes) : mutateFrame(parts[i]!, changes);
    return Buffer.concat(parts);
  };
  await fuzz(fc.tuple(fc.nat(), edits()), 300, async ([index, changes]) => {
    await readEverything(await mutatedCopy(names.changes, (bytes) => mutate(bytes, index, changes)));
  });
});

test('a mutated full backup with a valid SHA-256 is read or rejected', fuzzing, async () => {
  const mutate = (bytes: Buffer, changes: readonly Edit[]): Buffer => {
    const body = bytes.subarray(0, -32);
    // Pages are mostly padding, so the edits aim at bytes that are in use.
    const used = [...body.keys()].filter((at) => body[at] !== 0);
    const aimed = changes.map((edit) => ({ ...edit, at: used[edit.at % used.length]! }));
    const mutated = applyEdits(body, aimed);
    return Buffer.concat([mutated, createHash('sha256').update(mutated).digest()]);
  };
  await fuzz(edits({ inPlace: true }), 200, async (changes) => {
    await readEverything(await mutatedCopy(names.full, (bytes) => mutate(bytes, changes)));
  });
});

test('a torn frame full of frame lookalikes counts as corrupt, without checksumming each one', () => {
  const lookalike = encodeFrame({ type: FrameType.changes, timeMs: 0, payload: Buffer.alloc(0) });
  lookalike.writeUInt32LE(1_000);
  const frame = encodeFrame({ type: FrameType.changes, timeMs: 0, payload: Buffer.alloc(20_000, lookalike) });
  expect(isTornWrite(frame.subarray(0, 1_500))).toBe(true);
  expect(isTornWrite(frame.subarray(0, -1))).toBe(false);
});

function mutateHeader(header: Buffer, changes: readonly Edit[]): Buffer {
  const text = applyEdits(header.subarray(0, header.indexOf('crc32')), changes);
  return Buffer.concat([text, Buffer.from(`crc32 ${crc32(text).toString(16).padStart(8, '0')}\n\n`)]);
}

function mutateFrame(frame: Buffer, changes: readonly Edit[]): Buffer {
  const mutated = Buffer.concat([frame.subarray(0, 8), applyEdits(frame.subarray(8), changes)]);
  mutated.writeUInt32LE(Math.max(0, mutated.length - frameHeaderBytes));
  mutated.writeUInt32LE(crc32(mutated.subarray(8), crc32(mutated.subarray(0, 4))), 4);
  return mutated;
}
