/**
 * Builds backups for tests, in the current `Maintenance/Snapshot` format and in that of kvd 0.2.0.
 */
import { createHash } from 'node:crypto';
import { readConsistentIndex } from '@quorate/apply';
import type { Backend } from '@quorate/backend';
import { type ClusterId, type DiskFile, MemoryDisk, silentLogger } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { ConfState, Header, type SnapshotResponse } from '@quorate/proto';
import type { ServerCall, ServerStream } from '@quorate/rpc';
import { crc32c } from '@quorate/wal';
import { sendBackup } from '../snapshots/backup-stream.ts';
import { encodeSnapshot } from '../snapshots/snapshot-codec.ts';
import { UnfinishedBackups } from '../snapshots/unfinished-backups.ts';

/** Returns a complete backup of `backend` in the current format. */
export async function backupOf(backend: Backend, fleetId?: ClusterId): Promise<Buffer> {
  const blobs: Buffer[] = [];
  const call = { path: '', cancelled: false, onCancel: () => {} } as unknown as ServerCall;
  const stream = {
    send: ({ blob }: SnapshotResponse) => blobs.push(Buffer.from(blob)) > 0,
    onDrain: () => {},
    end: () => {},
    fail: (error: unknown) => {
      throw error;
    },
  } as unknown as ServerStream<SnapshotResponse>;
  const pause = (): Promise<void> => Promise.resolve();
  const clock = new ManualClock();
  const options = {
    clock,
    unfinished: new UnfinishedBackups({ clock, logger: silentLogger }),
    checksum: crc32c,
    storageVersion: '3.6.0',
    fleetId,
    backend: () => backend,
    pause,
    onFatal: (error: unknown): never => {
      throw error;
    },
  };
  await sendBackup(options, call, stream);
  return Buffer.concat(blobs);
}

/** Returns a backup of `backend` in the format of kvd 0.1.0 and 0.2.0. */
export async function streamBackupOf(backend: Backend, clusterId: ClusterId = 5n): Promise<Buffer> {
  const view = await backend.openView();
  const { index, term, confState } = readConsistentIndex(view);
  const header = Header.create({ format: 1, clusterId, index, term, confState: ConfState.encode(confState) });
  const frames: Buffer[] = [];
  const pause = (): Promise<void> => Promise.resolve();
  for await (const frame of encodeSnapshot(view, header, { checksum: crc32c, clock: new ManualClock(), pause })) {
    frames.push(frame);
  }
  view.close();
  const stream = Buffer.concat(frames);
  const content = Buffer.concat([stream, Buffer.alloc((512 - (stream.length % 512)) % 512)]);
  return Buffer.concat([content, createHash('sha256').update(content).digest()]);
}

/** Returns an in-memory file that contains `bytes`. */
export async function fileOf(bytes: Buffer): Promise<DiskFile> {
  const disk = new MemoryDisk();
  const file = await disk.create('backup.db');
  await file.write(0, bytes);
  return file;
}
