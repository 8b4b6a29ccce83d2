import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client } from '@quorate/client';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { open } from './open.ts';

// Applications may fake the timers and Date in their own tests.
let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'fake-timers-'));
  vi.useFakeTimers();
});
afterEach(() => {
  vi.useRealTimers();
  rmSync(directory, { recursive: true });
});

test.each(['in memory', 'on disk'])('a member %s keeps working under fake timers', async (place) => {
  const db = await open(place === 'on disk' ? { dataDir: directory } : { inMemory: true });
  await db.json.put('a', 1, { ttl: 100 });
  vi.setSystemTime(new Date('2040-01-01'));
  vi.advanceTimersByTime(1_000_000);
  expect(await db.withLock('a', () => db.json.get('a'))).toBe(1);
  await db.close();
});

test('a client keeps working under fake timers', async () => {
  const db = await open({ inMemory: true, listenClientUrls: ['http://127.0.0.1:0'] });
  const client = new Client({ endpoints: [`http://127.0.0.1:${db.clientPorts[0]}`] });
  await client.json.put('a', 1, { timeoutMs: 5_000 });
  expect(await client.withLock('a', () => client.json.get('a'))).toBe(1);
  client.close();
  await db.close();
});
