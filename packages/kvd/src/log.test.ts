import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import type { LogConfig } from './config.ts';
import { logTo, openLog } from './log.ts';

const directories: string[] = [];
afterEach(() => {
  for (const directory of directories.splice(0)) rmSync(directory, { recursive: true });
});

function capture(format: LogConfig['format'], level: LogConfig['level'] = 'debug') {
  const lines: string[] = [];
  const logger = logTo({ write: (line) => lines.push(line) }, { level, format });
  return { lines, logger };
}

test('writes JSON lines with the level, time, caller, message and fields', () => {
  const { lines, logger } = capture('json');
  logger.warn('slow fsync', { durationMs: 812, file: 'a' });
  const [line = ''] = lines;
  expect(Object.keys(JSON.parse(line) as object)).toEqual(['level', 'ts', 'caller', 'durationMs', 'file', 'msg']);
  expect(JSON.parse(line)).toMatchObject({ level: 'warn', msg: 'slow fsync', durationMs: 812 });
  expect(line).toMatch(/"ts":"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z"/);
  expect(line).toMatch(/"caller":"src\/log\.test\.ts:\d+"/);
  expect(line.endsWith('\n')).toBe(true);
});

test('prints IDs in hex, including those in the logger context', () => {
  const { lines, logger } = capture('json');
  logger.with({ member: 0x8e9e05c52164694dn }).info('elected', { leader: 255n, none: undefined });
  expect(JSON.parse(lines[0] ?? '')).toMatchObject({ member: '8e9e05c52164694d', leader: 'ff', msg: 'elected' });
});

test('writes columns in the console format', () => {
  const { lines, logger } = capture('console');
  logger.error('it broke', { code: 7 });
  logger.info('fine');
  expect(lines[0]).toMatch(/^\d{4}-\d\d-\d\dT\S+Z\terror\tit broke\t\{"code":7\}\n$/);
  expect(lines[1]).toMatch(/^\S+Z\tinfo\tfine\n$/);
});

test.each([
  ['debug', ['debug', 'info', 'warn', 'error']],
  ['info', ['info', 'warn', 'error']],
  ['warn', ['warn', 'error']],
  ['error', ['error']],
  ['panic', []],
  ['fatal', []],
] as const)('level %s writes %s', (level, written) => {
  const { lines, logger } = capture('json', level);
  logger.debug('x');
  logger.info('x');
  logger.warn('x');
  logger.error('x');
  expect(lines.map((line) => (JSON.parse(line) as { level: string }).level)).toEqual(written);
});

test('appends to log files and makes them readable only by the owner', () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-log-'));
  directories.push(directory);
  const file = join(directory, 'sub', 'kvd.log');
  for (const message of ['one', 'two']) {
    openLog({ level: 'info', format: 'json', outputs: [file] }).info(message);
  }
  const messages = readFileSync(file, 'utf8')
    .trim()
    .split('\n')
    .map((line) => (JSON.parse(line) as { msg: string }).msg);
  expect(messages).toEqual(['one', 'two']);
  expect(statSync(file).mode & 0o777).toBe(0o600);
});

test.each(['json', 'console'] as const)('escapes terminal control characters in the %s format', (format) => {
  const { lines, logger } = capture(format);
  const name = 'x\u009b31m\u007f\u001b[2Jé';
  logger.warn('login failed', { name });
  expect(lines[0]).toContain('"x\\u009b31m\\u007f\\u001b[2Jé"');
  if (format === 'json') expect(JSON.parse(lines[0]!)).toMatchObject({ name });
});
