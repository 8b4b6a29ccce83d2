import fs, { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ManualClock } from '@quorate/base/testing';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type FileVersion, RoleLostError, type SavedState } from '../state-writer.ts';
import { StateFile } from './state-file.ts';
import { StateMarker } from './state-marker.ts';

/** The slot's state in the cluster, and the cluster's revision. */
let stored: SavedState;
let revision: number;
let directory: string;
let path: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-state-'));
  path = join(directory, 'state');
  stored = { bytes: undefined, revision: 0, writer: undefined };
  revision = 1;
});
afterEach(() => {
  rmSync(directory, { recursive: true });
});

/** Saves a state as another client does, without a writer. */
function store(state: string): void {
  stored = { bytes: Buffer.from(state), revision: ++revision, writer: undefined };
}

/** Starts a role in a new runner, after `state` was stored. `saved` records each save. */
function open(state?: string, fail: () => unknown = () => undefined, { slot = 0, file: ownPath = path } = {}) {
  if (state !== undefined) store(state);
  const clock = new ManualClock();
  const saved: (string | undefined)[] = [];
  const lines: string[] = [];
  const token = ++revision;
  const saveFile = async ({ bytes, modifiedMs }: FileVersion): Promise<void> => {
    const failure = fail();
    if (failure !== undefined) throw failure;
    saved.push(bytes?.toString());
    stored = { bytes, revision: ++revision, writer: { token, modifiedMs } };
  };
  const shared = { path: ownPath, fs, log: (text: string) => void lines.push(text) };
  const marker = new StateMarker({ ...shared, group: 'g' });
  const file = new StateFile({ ...shared, role: { slot, token, saved: stored, saveFile }, marker, clock });
  return { clock, saved, lines, file };
}

const outage = (): Error => new Error('no leader');
const contents = (): string | undefined => (existsSync(path) ? readFileSync(path, 'utf8') : undefined);

/** Runs a role in which the program writes `state`, or deletes the file. */
async function runRole(state: string | undefined, fail?: () => unknown, file = path): Promise<void> {
  const role = open(undefined, fail, { file });
  if (state === undefined) rmSync(file);
  else writeFileSync(file, state);
  await role.file.finish();
}

test('restores the previous state and saves changes', async () => {
  writeFileSync(path, 'of an earlier time');
  const { clock, saved, file } = open('1');
  expect(readFileSync(path, 'utf8')).toBe('1');
  await clock.run(5_000);
  expect(saved).toEqual([]);
  writeFileSync(path, '22');
  await clock.run(5_000);
  expect(saved).toEqual(['22']);
  writeFileSync(path, '333');
  await file.finish();
  expect(saved).toEqual(['22', '333']);
  expect(clock.timerCount).toBe(0);
});

describe('a change that could not be saved', () => {
  test.each([
    ['after a copy from another host', () => runRole('15', undefined, join(directory, 'other'))],
    ['after a copy without a writer', () => store('15')],
    ['after its own save', () => runRole('15')],
  ])('is kept and saved by the next runner, %s', async (_, before) => {
    await before();
    await runRole('47', outage);
    await open(undefined, outage).file.finish();
    const { file, saved } = open();
    await file.finish();
    expect([contents(), saved]).toEqual(['47', ['47']]);
  });

  test('is kept if it follows a save in the same role', async () => {
    let failure: Error | undefined;
    const { clock, file } = open('1', () => failure);
    writeFileSync(path, '15');
    await clock.run(1_000);
    failure = outage();
    writeFileSync(path, '470');
    await file.finish();
    open();
    expect(contents()).toBe('470');
  });

  test('is kept if the file has outgrown the limit', async () => {
    await runRole('15');
    await runRole('x'.repeat(2 ** 20 + 1));
    open();
    expect(statSync(path).size).toBe(2 ** 20 + 1);
  });

  test('is replaced once another host has saved, even the same contents as before', async () => {
    await runRole('15');
    await runRole('47', outage);
    for (const state of ['16', '15']) await runRole(state, undefined, join(directory, 'other'));
    open();
    expect(contents()).toBe('15');
  });

  test('is replaced in another slot', async () => {
    await runRole('15');
    await runRole('47', outage);
    open(undefined, undefined, { slot: 1 });
    expect(contents()).toBe('15');
  });
});

test.each([
  ['is older than the copy', () => fs.utimesSync(path, 1, 1), '14'],
  ['is empty', () => {}, ''],
  ['was removed while no program ran', () => rmSync(path), '14'],
])('restores a file that %s', async (_, change, state) => {
  await runRole('15');
  writeFileSync(path, state);
  change();
  open();
  expect(contents()).toBe('15');
});

describe('a deleted file', () => {
  test('is deleted on the next host', async () => {
    await runRole('15');
    await runRole(undefined, undefined, join(directory, 'other'));
    open();
    expect(contents()).toBeUndefined();
  });

  test('does not return if the deletion could not be saved', async () => {
    await runRole('15');
    await runRole(undefined, outage);
    const { file, saved } = open();
    await file.finish();
    expect([contents(), saved]).toEqual([undefined, [undefined]]);
  });

  test.each(['volume/state', 'link'])('is not saved if the volume of %s was unmounted', async (name) => {
    const volume = join(directory, 'volume');
    fs.mkdirSync(volume);
    fs.symlinkSync('volume/state', join(directory, 'link'));
    const { clock, saved, file } = open('1', undefined, { file: join(directory, name) });
    // As after an unmount, an empty directory takes its place.
    fs.renameSync(volume, join(directory, 'detached'));
    fs.mkdirSync(volume);
    await clock.run(5_000);
    await file.finish();
    expect(saved).toEqual([]);
  });

  test('is not saved if the program replaces it before the next check', async () => {
    const { clock, saved } = open('1');
    rmSync(path);
    await clock.run(1_000);
    writeFileSync(path, '2');
    await clock.run(1_000);
    expect(saved).toEqual(['2']);
  });
});

describe('a restore', () => {
  const isRoot = process.geteuid?.() === 0;

  test.each([0o640, 0o400])('keeps the mode %d and the links of the file', (mode) => {
    const target = join(directory, 'target');
    writeFileSync(target, 'old contents', { mode });
    fs.symlinkSync('target', path);
    open('1');
    expect([readFileSync(target, 'utf8'), statSync(target).mode & 0o777]).toEqual(['1', mode]);
  });

  test('keeps a link whose target is deleted and created again', async () => {
    fs.symlinkSync('target', path);
    await runRole('15');
    await runRole(undefined, undefined, join(directory, 'other'));
    await open().file.finish();
    open('1');
    expect([fs.readlinkSync(path), contents()]).toEqual(['target', '1']);
  });

  test.runIf(isRoot)("keeps the owner, and gives a new file to the directory's owner", () => {
    fs.chownSync(directory, 1001, 1001);
    open('1');
    expect(statSync(path).uid).toBe(1001);
    fs.chownSync(path, 1002, 1002);
    open('2');
    expect([contents(), statSync(path).uid]).toEqual(['2', 1002]);
  });

  test.runIf(isRoot)("rejects a user's link to a file of another user", () => {
    writeFileSync(join(directory, 'target'), 'of root');
    fs.symlinkSync('target', path);
    fs.lchownSync(path, 1001, 1001);
    expect(() => open('1')).toThrow('links to a file of another user');
    expect(contents()).toBe('of root');
  });
});

test('starts from the existing file, or none, if there is no saved state', async () => {
  const { file, saved } = open();
  expect(existsSync(path)).toBe(false);
  await file.finish();
  expect(saved).toEqual([]);
  writeFileSync(path, 'seed');
  const seeded = open();
  await seeded.file.finish();
  expect(seeded.saved).toEqual(['seed']);
});

test('logs a failed save once and retries it', async () => {
  let failure: Error | undefined = new Error('no leader');
  const { clock, saved, lines, file } = open('1', () => failure);
  writeFileSync(path, '22');
  await clock.run(5_000);
  expect([saved, lines]).toEqual([[], ['the state was not saved: no leader']]);
  failure = undefined;
  await clock.run(1_000);
  expect(saved).toEqual(['22']);
  writeFileSync(path, Buffer.alloc(1024 * 1024 + 1));
  await clock.run(2_000);
  expect(lines.slice(1)).toEqual([`the state was not saved: ${path} is 1048577 bytes; the limit is 1048576`]);
  await file.finish();
});

test('stops saving once the role is lost', async () => {
  const { clock, lines } = open('1', () => new RoleLostError());
  writeFileSync(path, '22');
  await clock.run(5_000);
  expect(lines).toEqual(['the state was not saved: this member is no longer active']);
  expect(clock.timerCount).toBe(0);
});
