import { expect, test } from 'vitest';
import { writeError } from './lmdb-error.ts';

const mebibyte = 1024 * 1024;

test.each([
  { code: 5, freeBytes: 4096, expected: 'no space left on device', told: 'ENOSPC' },
  { code: 5, freeBytes: 2 * mebibyte, expected: 'no space left on device', told: 'ENOSPC' },
  { code: 5, freeBytes: 100 * mebibyte, expected: 'what lmdb says', told: 5 },
  { code: 28, freeBytes: 100 * mebibyte, expected: 'no space left on device', told: 'ENOSPC' },
  { code: 27, freeBytes: 0, expected: 'what lmdb says', told: 27 },
])(
  'reports error $code with $freeBytes bytes free as "$expected"',
  async ({ code, freeBytes, expected, told: reportedCode }) => {
    const detail = ': Attempting to write page at position 8192, size 4096, blocks 1, buffer sizes 4096 -620770848 0';
    const reason = Object.assign(new Error(`what lmdb says${detail}`), { code });
    const error = Object.assign(new Error('Commit failed'), { commitError: Promise.reject(reason) });
    const reported = await writeError(error, '/data/db', () => Promise.resolve(freeBytes));
    expect(reported.message).toBe(`cannot write backend: ${expected} (path=/data/db)`);
    expect(reported.cause).toMatchObject({ message: expected, code: reportedCode });
    expect(reported.code).toBe(reportedCode === 'ENOSPC' ? reportedCode : undefined);
  },
);
