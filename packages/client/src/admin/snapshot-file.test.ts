import { createHash } from 'node:crypto';
import fs, {
  promises as files,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  type Stats,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SnapshotResponse } from '@quorate/proto';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { receiveSnapshot, saveSnapshot } from './snapshot-file.ts';

let directory: string;
let path: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-snapshot-'));
  path = join(directory, 'backup.db');
});
afterEach(() => {
  vi.restoreAllMocks();
  syncBuiltinESMExports();
  rmSync(directory, { recursive: true });
});

/** Makes the given file system calls fail. */
function refuse(code: string, ...calls: readonly ('link' | 'rename' | 'unlink')[]): void {
  for (const call of calls) vi.spyOn(files, call).mockRejectedValue(Object.assign(new Error(code), { code }));
  syncBuiltinESMExports();
}

/** Simulates a file system that cannot sync directories, or cannot sync at all. */
function refuseToSync(code: string, isRefused: (stats: Stats) => boolean): void {
  const { fsync } = fs;
  vi.spyOn(fs, 'fsync').mockImplementation((fd, done) => {
    if (isRefused(fs.fstatSync(fd))) done(Object.assign(new Error(code), { code }));
    else fsync(fd, done);
  });
  syncBuiltinESMExports();
}

const content = Buffer.alloc(4 * 512, 'content');
const sha256 = (bytes: Buffer): Buffer => createHash('sha256').update(bytes).digest();
const whole = Buffer.concat([content, sha256(content)]);

/** Streams the given blobs, and throws any error among them. */
async function* stream(...blobs: (Buffer | Error)[]): AsyncGenerator<SnapshotResponse> {
  for (const blob of blobs) {
    if (blob instanceof Error) throw blob;
    yield SnapshotResponse.create({ blob, version: '3.6.0' });
  }
}

describe('saveSnapshot', { timeout: 60_000 }, () => {
  test('saves a complete snapshot under its final name, readable only by its owner', async () => {
    const blobs = [content.subarray(0, 700), content.subarray(700), sha256(content)];
    expect(await saveSnapshot(path, () => stream(...blobs))).toEqual({
      path,
      version: '3.6.0',
      sizeBytes: 4 * 512 + 32,
    });
    expect(readFileSync(path)).toEqual(Buffer.concat(blobs));
    expect(statSync(path).mode & 0o777).toBe(0o600);
    expect(readdirSync(directory)).toEqual(['backup.db']);
  });

  test.each([
    ['corrupted in transit', [content, sha256(content.subarray(1))], /^expected sha256 [0-9a-f]{64}, got [0-9a-f]{64}/],
    ['missing its checksum', [content], 'sha256 checksum not found [bytes: 2048]'],
    [
      'truncated inside its checksum',
      [content, sha256(content).subarray(1)],
      'sha256 checksum not found [bytes: 2079]',
    ],
    ['empty', [], 'sha256 checksum not found [bytes: 0]'],
    ['interrupted by an error', [content, new Error('the member went away')], 'the member went away'],
  ])('leaves no file for a snapshot that is %s', async (_, blobs, message) => {
    await expect(saveSnapshot(path, () => stream(...blobs))).rejects.toThrow(message);
    expect(readdirSync(directory)).toEqual([]);
  });

  test.each([
    { old: '', overwrite: false },
    { old: 'older', overwrite: true },
  ])('replaces a file only with a verified snapshot: %o', async ({ old, overwrite }) => {
    writeFileSync(path, old);
    await expect(saveSnapshot(path, () => stream(content, sha256(whole)), { overwrite })).rejects.toThrow('corrupted');
    expect(readFileSync(path, 'utf8')).toBe(old);
    await saveSnapshot(path, () => stream(content, sha256(content)), { overwrite });
    expect([readdirSync(directory), readFileSync(path)]).toEqual([['backup.db'], whole]);
  });

  test('fails if it cannot replace the destination', async () => {
    const save = (to: string) => saveSnapshot(to, () => stream(content, sha256(content)), { overwrite: true });
    await expect(save(directory)).rejects.toThrow('is not a regular file');
    writeFileSync(path, 'older');
    refuse('EBUSY', 'rename');
    await expect(save(path)).rejects.toThrow(`could not replace ${path} (EBUSY); see ${path}.part`);
    expect([readFileSync(path, 'utf8'), readFileSync(`${path}.part`)]).toEqual(['older', whole]);
  });

  test('rejects an existing path before starting the download', async () => {
    writeFileSync(path, 'older');
    const asked = (): never => expect.unreachable('asked for');
    await expect(saveSnapshot(path, asked)).rejects.toThrow(`${path} already exists and is not overwritten`);
    expect(readFileSync(path, 'utf8')).toBe('older');
    const link = join(directory, 'link.db');
    symlinkSync('nowhere', link);
    await expect(saveSnapshot(link, asked)).rejects.toThrow('already exists');
    expect(readdirSync(directory)).toEqual(['backup.db', 'link.db']);
  });

  test('does not overwrite a file created during the download', async () => {
    async function* late(): AsyncGenerator<SnapshotResponse> {
      yield* stream(content);
      writeFileSync(path, 'other');
      yield* stream(sha256(content));
    }
    const message = `${path} was created during the download and is not overwritten; see ${path}.part`;
    await expect(saveSnapshot(path, late)).rejects.toThrow(message);
    expect(readFileSync(path, 'utf8')).toBe('other');
    // The complete snapshot is kept.
    expect(readFileSync(`${path}.part`)).toEqual(whole);
    rmSync(path);
    rmSync(`${path}.part`);
    refuse('ENOTSUP', 'link');
    await expect(saveSnapshot(path, late)).rejects.toThrow(message);
    expect(readFileSync(path, 'utf8')).toBe('other');
  });

  test.each(['ENOTSUP', 'EPERM', 'ENOSYS', 'EACCES'])('saves a snapshot when hard links fail with %s', async (code) => {
    refuse(code, 'link');
    expect(await saveSnapshot(path, () => stream(content, sha256(content)))).toMatchObject({ path });
    expect(readFileSync(path)).toEqual(whole);
    expect(readdirSync(directory)).toEqual(['backup.db']);
  });

  test('keeps the temporary name too when files cannot be deleted', async () => {
    refuse('EPERM', 'unlink');
    expect(await saveSnapshot(path, () => stream(content, sha256(content)))).toMatchObject({ path });
    expect(readFileSync(path)).toEqual(whole);
    const cut = join(directory, 'cut.db');
    await expect(saveSnapshot(cut, () => stream(content))).rejects.toThrow('sha256 checksum not found');
  });

  test('reports the temporary path when the file cannot be renamed', async () => {
    refuse('EPERM', 'link', 'rename', 'unlink');
    expect(await saveSnapshot(path, () => stream(content, sha256(content)))).toMatchObject({ path: `${path}.part` });
    expect(readFileSync(`${path}.part`)).toEqual(whole);
  });

  test.each([
    ['directories cannot be synced', (stats: Stats) => stats.isDirectory()],
    ['nothing can be synced', () => true],
  ])('saves a snapshot when %s', async (_, isRefused) => {
    refuseToSync('EINVAL', isRefused);
    await saveSnapshot(path, () => stream(content, sha256(content)));
    expect(readdirSync(directory)).toEqual(['backup.db']);
  });

  test('fails when the disk reports a write error', async () => {
    refuseToSync('EIO', (stats) => stats.isFile());
    await expect(saveSnapshot(path, () => stream(content, sha256(content)))).rejects.toThrow('EIO');
    expect(readdirSync(directory)).toEqual([]);
  });

  test('does not write to the temporary file of another save', async () => {
    writeFileSync(`${path}.part`, 'theirs');
    await expect(saveSnapshot(path, () => stream(content, sha256(content)))).rejects.toThrow(
      `could not open ${path}.part (another save is running or was interrupted; remove the file if none is running)`,
    );
    expect(readFileSync(`${path}.part`, 'utf8')).toBe('theirs');
  });
});

test('receiveSnapshot withholds a checksum that does not match', async () => {
  const received = async (...blobs: readonly Buffer[]): Promise<Buffer> => {
    const pieces: Buffer[] = [];
    const write = async (bytes: Buffer): Promise<void> => void pieces.push(bytes);
    await receiveSnapshot(stream(...blobs), write).catch(() => {});
    return Buffer.concat(pieces);
  };
  expect(await received(content, sha256(content))).toEqual(whole);
  expect(await received(content, sha256(content.subarray(1)))).toEqual(content);
});
