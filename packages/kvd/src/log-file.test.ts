import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { logConfigOf } from './config.ts';
import { type ParsedFlags, parseCommand } from './flags/parse.ts';
import { LogFile, type Rotation } from './log-file.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'kvd-log-file-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

function rotationFrom(json: string, flag = '--enable-log-rotation'): Rotation | undefined {
  return logConfigOf(
    parseCommand([flag, '--log-outputs=kvd.log', `--log-rotation-config-json=${json}`], {}) as ParsedFlags,
  ).rotation;
}

function open(json: string, now: Date): LogFile {
  const clock = { nowMs: () => 0, wallMs: () => now.getTime() };
  const warn = vi.fn(() => expect.unreachable());
  return new LogFile({ output: join(directory, 'etcd.log'), rotation: rotationFrom(json), clock, warn });
}

test('rotates at maxsize, names the file in local time, and compresses it', async () => {
  const file = open('{"MaxSize": 1, "localtime": true, "compress": true}', new Date(2026, 0, 2, 3, 4, 5, 678));
  const half = 'x'.repeat(512 * 1024);
  for (const text of [half, half, 'next\n']) file.write(text);
  await file.cleanUp();
  const rotated = 'etcd-2026-01-02T03-04-05.678.log.gz';
  expect(readdirSync(directory).sort()).toEqual([rotated, 'etcd.log']);
  expect(gunzipSync(readFileSync(join(directory, rotated))).toString()).toBe(half + half);
  expect(readFileSync(join(directory, 'etcd.log'), 'utf8')).toBe('next\n');
});

test.each([
  ['{}', 3],
  ['{"maxage": 14}', 2],
  ['{"maxbackups": 1}', 1],
])('with %s, retains the %i newest rotated files and every unrelated file', async (json, count) => {
  const rotated = ['20T00-00-00.000.log', '10T00-00-00.000.log.gz', '01T00-00-00.000.log.gz'].map(
    (rest) => `etcd-2026-01-${rest}`,
  );
  const unrelated = ['etcd.log', 'etcd.log.1', 'etcd-old.log', 'audit-2020-01-01T00-00-00.000.log'];
  for (const name of [...rotated, ...unrelated]) writeFileSync(join(directory, name), '');
  await open(json, new Date('2026-01-21')).cleanUp();
  expect(readdirSync(directory).sort()).toEqual([...rotated.slice(0, count), ...unrelated].sort());
});

test.each([
  ['{', 'JSON'],
  ['[]', 'must be a JSON object'],
  ['{"maxsise": 1}', 'unknown key "maxsise"'],
  ['{"maxage": -1}', 'maxage must be a non-negative integer'],
  ['{"compress": "yes"}', 'compress must be true or false'],
])('rejects the rotation config %s only when rotation is enabled', (json, reason) => {
  expect(() => rotationFrom(json)).toThrow(new RegExp(`^invalid --log-rotation-config-json: .*${reason}`));
  expect(rotationFrom(json, '--enable-log-rotation=false')).toBeUndefined();
});
