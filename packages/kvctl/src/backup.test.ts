import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { parseTime } from './commands/backup-directory.ts';
import { FakeCluster } from './testing/fake-io.ts';

const directory = mkdtempSync(join(tmpdir(), 'kvctl-backup-'));
afterAll(() => rmSync(directory, { recursive: true }));

describe('backup rejects', () => {
  test.each([
    ['run', 'backup run takes one argument, the backup directory'],
    ['run a b', 'backup run takes one argument, the backup directory'],
    ['run a --full-every 0s', '--full-every must be more than 0'],
    [
      'run a --keep 6m',
      'invalid argument "6m" for "--keep" flag: 6m is ambiguous; use 186d for months, or 6m0s for minutes',
    ],
    ['run a --keep 7d --full-every 0d', '--full-every must be more than 0'],
    ['run a --keep -1h', '--keep must not be negative'],
    [`list ${directory}/nowhere`, `${directory}/nowhere: there is no such directory`],
    [`verify ${directory}`, 'there is no full backup in this directory'],
    [`restore ${directory} --data-dir d`, 'there is no full backup in this directory'],
    [`restore ${directory} --rev 1 --time 2026-12-22T06:48Z`, '--rev and --time cannot be used together'],
    [`export ${directory} f --time=`, '--time "" is not a time'],
    [`export ${directory} f --time 2026-02-30T06:48Z`, '--time "2026-02-30T06:48Z" is not a time'],
    [`export ${directory} f --series 0`, 'there is no series 0 in this backup, which is empty'],
    [`changes ${directory} --series 2`, 'there is no series 2 in this backup, which is empty'],
    [`restore ${directory} --time 2026-12-22`, '--time "2026-12-22" is not a time such as 2026-12-22T06:48:00Z'],
    [`restore ${directory} --time 2026-13-22T06:48Z`, '--time "2026-13-22T06:48Z" is not a time'],
    [`restore-keys ${directory} --rev 1`, "--prefix is required; '' means all keys"],
    [`restore-keys ${directory} --prefix a`, '--rev or --time is required'],
    [`export ${directory}`, 'backup export takes two arguments, the backup directory and a file'],
  ])('%s', async (line, message) => {
    const { code, stdout, stderr } = await new FakeCluster().run(`backup ${line}`);
    expect(stderr).toContain(`Error: ${message}`);
    expect([code === 0, stdout]).toEqual([false, '']);
  });
});

test.each([
  '2026-12-26T02:53:00Z',
  '2026-12-26 02:53z',
  '2026-12-26T03:53:00+01:00',
  '2026-12-26T03:53:00+0100',
  '2026-12-26 03:53:00 +0100',
  '2026-12-25 21:53:00.000000000-05',
  '2026-12-26 02:53:00 UTC',
  '20261226T025300Z',
])('--time accepts %s', (text) => {
  expect(parseTime(text)).toBe(Date.UTC(2026, 11, 26, 2, 53));
});

test('--time without a zone is local time', () => {
  expect(parseTime('2026-12-26 02:53')).toBe(new Date(2026, 11, 26, 2, 53).getTime());
});
