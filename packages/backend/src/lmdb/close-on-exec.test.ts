import { execFileSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import * as lmdb from 'lmdb';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { HurriedClock } from '../testing/hurried-clock.ts';
import { quietFactory } from '../testing/quiet-factory.ts';
import { loadCloseOnExec } from './close-on-exec.ts';

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-cloexec-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

/** Returns the files of the directory that a new child process has open. */
function inheritedFiles(): string[] {
  const listing = execFileSync('/bin/ls', ['-l', '/proc/self/fd'], { encoding: 'utf8' });
  return listing.split('\n').flatMap((line) => line.split(`${directory}/`).slice(1));
}

function openUnprotected(name: string): string {
  const path = join(directory, name);
  const store = lmdb.open({ path, noSubdir: true, overlappingSync: false });
  onTestFinished(() => store.close());
  return path;
}

describe('a child process', needs('Linux', process.platform === 'linux'), () => {
  test('inherits no store that was created, defragmented, replaced or reopened', async () => {
    const factory = quietFactory(directory);
    const created = await factory.open('db');
    expect(inheritedFiles(), 'created').toEqual([]);
    await created.defragment(new HurriedClock());
    expect(inheritedFiles(), 'defragmented').toEqual([]);
    const received = await factory.open('received');
    expect(inheritedFiles(), 'with a second store').toEqual([]);
    await Promise.all([created.close(), received.close()]);
    await factory.replace('received', 'db');
    const reopened = await factory.open('db');
    expect(inheritedFiles(), 'reopened').toEqual([]);
    await reopened.close();
  });

  test('still inherits other files, and no store that follows a free descriptor', async () => {
    const gap = openSync(directory, 'r');
    openUnprotected('other');
    const path = openUnprotected('db');
    closeSync(gap);
    expect(inheritedFiles().sort()).toEqual(['db', 'other']);
    (await loadCloseOnExec())(path);
    expect(inheritedFiles()).toEqual(['other']);
  });
});
