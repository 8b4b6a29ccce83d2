import { execFileSync } from 'node:child_process';
import {
  closeSync,
  constants,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Logger, Problems, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock, needs, optional } from '@quorate/base/testing';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { AuditFile } from './audit-file.ts';

let directory: string;
let clock: ManualClock;
let problems: Problems;
let lostLines: number;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'kvd-audit-'));
  clock = new ManualClock();
  problems = new Problems({ clock, logger: silentLogger });
  lostLines = 0;
});
afterEach(() => rmSync(directory, { recursive: true }));

const countLost = (count = 1): void => {
  lostLines += count;
};
const meter = { ...silentMeter, counter: () => ({ add: countLost }) };
const open = (limits: { sizeMax: number; filesMax: number }, logger: Logger = silentLogger): AuditFile =>
  new AuditFile({ path: join(directory, 'audit.log'), clock, logger, meter, problems, ...limits });
const textOf = (name: string): string => readFileSync(join(directory, name), 'utf8');

test('appends lines to an existing file within 100 ms', () => {
  const first = open({ sizeMax: 0, filesMax: 0 });
  first.write('one\n');
  first.flush();
  const second = open({ sizeMax: 0, filesMax: 0 });
  second.write('two\n');
  second.write('three\n');
  expect(textOf('audit.log')).toBe('one\n');
  clock.advance(100);
  expect(textOf('audit.log')).toBe('one\ntwo\nthree\n');
});

test('rotates to timestamped files and deletes only the oldest rotated ones', () => {
  const other = open({ sizeMax: 0, filesMax: 0 });
  other.write('12345');
  other.flush();
  const file = open({ sizeMax: 10, filesMax: 2 });
  for (const line of ['67890', 'second one', 'third one!', 'last']) {
    file.write(line);
    clock.advance(100);
  }
  const names = readdirSync(directory).sort();
  expect(names).toHaveLength(3);
  expect(names.map(textOf)).toEqual(['second one', 'third one!', 'last']);
  expect(names[0]).toMatch(/^audit-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log$/);
});

test('never rotates a named pipe', needs('mkfifo'), () => {
  const path = join(directory, 'audit.log');
  execFileSync('mkfifo', [path]);
  const reader = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const file = open({ sizeMax: 10, filesMax: 2 });
  for (const line of ['the first line\n', 'the second line\n']) {
    file.write(line);
    file.flush();
  }
  const bytes = Buffer.alloc(100);
  const length = readSync(reader, bytes);
  closeSync(reader);
  expect(bytes.toString('utf8', 0, length)).toBe('the first line\nthe second line\n');
  expect(readdirSync(directory)).toEqual(['audit.log']);
});

function writeNow(file: AuditFile, text: string): void {
  file.write(text);
  file.flush();
}

test.each<[string, (path: string) => void]>([
  ['deleted', (path) => rmSync(path)],
  ['renamed', (path) => renameSync(path, `${path}.1`)],
  ['truncated', (path) => truncateSync(path)],
  [
    'replaced',
    (path) => {
      renameSync(path, `${path}.1`);
      writeFileSync(path, '');
    },
  ],
])('writes the next line to the configured path after the file was %s', (_how, change) => {
  const file = open({ sizeMax: 10, filesMax: 2 });
  writeNow(file, 'before\n');
  change(join(directory, 'audit.log'));
  writeNow(file, 'after\n');
  expect([textOf('audit.log'), lostLines]).toEqual(['after\n', 0]);
});

const needsFullDevice = optional('/dev/full', existsSync('/dev/full'));

test('reports a full disk from the first lost line until writes succeed', needsFullDevice, () => {
  symlinkSync('/dev/full', join(directory, 'audit.log'));
  const errors: unknown[] = [];
  const file = open({ sizeMax: 0, filesMax: 0 }, { ...silentLogger, error: (_, fields) => void errors.push(fields) });
  writeNow(file, 'one\ntwo\n');
  expect(lostLines).toBe(2);
  expect(problems.current).toMatchObject([{ level: 'error', facts: { error: expect.stringContaining('ENOSPC') } }]);
  rmSync(join(directory, 'audit.log'));
  writeNow(file, 'three\n');
  expect([textOf('audit.log'), lostLines, problems.current]).toEqual(['three\n', 2, []]);
  expect(errors).toMatchObject([{ lines: 2 }]);
});

test('keeps writing to a renamed file that cannot be replaced, and counts lines as lost once it is deleted', () => {
  const path = join(directory, 'audit.log');
  const file = open({ sizeMax: 0, filesMax: 0 });
  renameSync(path, `${path}.1`);
  mkdirSync(path);
  writeNow(file, 'one\n');
  expect([textOf('audit.log.1'), lostLines]).toEqual(['one\n', 0]);
  rmSync(`${path}.1`);
  writeNow(file, 'two\n');
  expect([lostLines, problems.current.length]).toEqual([1, 1]);
});

test('keeps writing when rotation fails, and warns once per minute', () => {
  let warnings = 0;
  const file = open({ sizeMax: 1, filesMax: 0 }, { ...silentLogger, warn: () => void warnings++ });
  const time = new Date(clock.wallMs()).toISOString().replaceAll(':', '-').replace('Z', '');
  mkdirSync(join(directory, `audit-${time}.log`));
  const write = (): void => {
    file.write('x');
    file.flush();
  };
  for (let i = 0; i < 5; i++) write();
  expect(warnings).toBe(1);
  expect(textOf('audit.log')).toBe('xxxxx');
  clock.advance(60_000);
  write();
  expect(textOf('audit.log')).toBe('');
  expect(warnings).toBe(1);
});
