import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freeUrl } from '@quorate/base/testing';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { Election, KvError, open, type Quorate, RpcError, Session, TestClock } from './index.ts';

const members: Quorate[] = [];
afterEach(async () => {
  await Promise.all(members.splice(0).map((member) => member.close()));
});

test('locks, elections and sessions wait for a quorum, while other writes are attempted once', async () => {
  const [a, b] = [await freeUrl(), await freeUrl()];
  const clock = new TestClock();
  const db = await open({ name: 'a', inMemory: true, clock, cluster: { members: { a } } });
  members.push(db);
  const before = await Session.open(db, { ttl: 3_600 });
  // Add a second member that never starts, so that the cluster loses its quorum.
  await db.cluster.memberAdd([b]);

  const outcomes: string[] = [];
  const waiting = Promise.all(
    [
      db.withLock('lock', () => 'lock'),
      new Election(before, 'election').campaign('a').then(() => 'election'),
      Session.open(db).then(() => 'session'),
      db.text.put('always', 'v', { retry: 'always' }).then(() => 'always'),
    ].map((done) => done.then((what) => outcomes.push(what))),
  );
  const rejected = expect(db.text.put('once', 'v')).rejects.toBeInstanceOf(KvError);
  const late = db.text.get('k', { timeoutMs: 30_000 }).catch((error) => error);
  await clock.advance(60_000);
  await rejected;
  expect(await late).toBeInstanceOf(RpcError);
  expect((await late).message).toMatch(/^context deadline exceeded: .*(?:no leader|request timed out)/);
  expect(outcomes).toEqual([]);

  members.push(await open({ name: 'b', inMemory: true, cluster: { members: { a, b }, state: 'existing' } }));
  await waiting;
  expect(outcomes.sort()).toEqual(['always', 'election', 'lock', 'session']);
});

test('a backup without a quorum needs allowStale, even if the member still believes that it leads', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-backup-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const [a, b] = [await freeUrl(), await freeUrl()];
  const db = await open({ name: 'a', inMemory: true, cluster: { members: { a } } });
  members.push(db);
  await db.cluster.memberAdd([b]);
  await expect(db.backup(join(directory, 'rejected.db'), { timeoutMs: 100 })).rejects.toThrow(
    /may lack acknowledged writes.*allowStale/,
  );
  await db.backup(join(directory, 'stale.db'), { allowStale: true });
  expect(readdirSync(directory)).toEqual(['stale.db']);
});

test('a standalone member warns when a second voter costs it the quorum', async () => {
  const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const db = await open({ inMemory: true, logger });
  members.push(db);
  const warning = ['added a voter, but this member does not listen for peers', expect.anything()];
  await db.cluster.memberAdd(['http://127.0.0.1:1'], { isLearner: true });
  expect(logger.warn).not.toHaveBeenCalledWith(...warning);
  await db.cluster.memberAdd(['http://127.0.0.1:2']);
  expect(logger.warn).toHaveBeenCalledWith(...warning);
});
