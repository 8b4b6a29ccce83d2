import { constants } from 'node:os';
import { CorruptionError, isDiskFull } from '@quorate/base';
import { expect, test } from 'vitest';
import { type FailedCommit, openError, readError, writeError } from './lmdb-error.ts';

const { EDQUOT = 122 } = constants.errno;
const printed = ': Attempting to write page at position 8192, size 4096, blocks 1, buffer sizes 4096 -620770848 0';
const noSpace = { reason: 'no space left on device', code: 'ENOSPC' };
const overQuota = { reason: 'disk quota exceeded', code: 'EDQUOT' };
const fatal = { reason: 'what lmdb says', code: undefined };

interface Failure {
  readonly errno: number;
  readonly stage: ReturnType<FailedCommit['stage']>;
  readonly detail?: string;
  /** The fields of the error with which appending to the file fails. */
  readonly extension?: object;
}

test.each<[string, Failure, { reason: string; code: string | undefined }]>([
  ['a write without space', { errno: 28, stage: 'pages', detail: printed }, noSpace],
  ['a write beyond the quota', { errno: EDQUOT, stage: 'pages', detail: printed }, overQuota],
  ['a sync without space', { errno: 28, stage: 'sync' }, noSpace],
  ['a short write on a full disk', { errno: 5, stage: 'pages', extension: { code: 'ENOSPC' } }, noSpace],
  ['a short write at the quota', { errno: 5, stage: 'pages', extension: { code: 'UNKNOWN', errno: -122 } }, overQuota],
  ['a short write after which space was freed', { errno: 5, stage: 'pages' }, noSpace],
  [
    'a short write on a failing disk',
    { errno: 5, stage: 'pages', extension: { code: 'EIO' } },
    { reason: 'what Node.js says', code: 'EIO' },
  ],
  [
    "a short write with the details of another store's error",
    { errno: 5, stage: 'pages', detail: printed, extension: { code: 'ENOSPC' } },
    noSpace,
  ],
  ['EIO of a write', { errno: 5, stage: 'pages', detail: printed }, fatal],
  ['EIO of a sync on a full disk', { errno: 5, stage: 'sync', extension: { code: 'ENOSPC' } }, fatal],
  ['a file that is too large', { errno: 27, stage: 'pages', detail: printed }, fatal],
])('classifies %s', async (_, failure, { reason, code }) => {
  const error = await errorOf(failure);
  expect([error.message, error.code]).toEqual([`cannot write backend: ${reason} (path=/data/db)`, code]);
});

test('reports a failed write of the meta page as neither a full disk nor corruption', async () => {
  const panic = 'MDB_PANIC: Update of meta page failed or environment had fatal error';
  const reads = [panic, `Invalid argument: ${panic}`].map((message) => readError(new Error(message)));
  for (const error of [await errorOf({ errno: 28, stage: 'meta page' }), ...reads]) {
    expect(error.message).toContain('cannot write backend: the meta page was not updated');
    expect([isDiskFull(error), error instanceof CorruptionError]).toEqual([false, false]);
  }
});

test('names the full disk on which a store cannot be created', () => {
  const error = openError(Object.assign(new Error('No space left on device'), { code: 28 }), '/data/db', 0);
  expect(error.code).toBe('ENOSPC');
});

function errorOf({ errno, stage, detail = '', extension }: Failure): ReturnType<typeof writeError> {
  const reason = Object.assign(new Error(`what lmdb says${detail}`), { code: errno });
  const error = Object.assign(new Error('Commit failed'), { commitError: Promise.reject(reason) });
  const extendFile = async (): Promise<void> => {
    if (extension !== undefined) throw Object.assign(new Error('what Node.js says'), extension);
  };
  return writeError(error, '/data/db', { stage: () => stage, extendFile });
}
