/** Tests history that fills the stores of an embedded cluster, including a mixed-version one. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type OpenOptions, open, type Quorate } from 'quorate';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { freePorts } from '../../support/ports.ts';
import { releasedOpen } from '../../support/upgrades/released.ts';

const earlierOpen = await releasedOpen('6679145');
const quotaBytes = 2_000_000;
const value = 'x'.repeat(10_000);
/** Warnings about full stores are expected. */
const silent = (): void => {};
const logger = { debug: silent, info: silent, warn: silent, error: silent };

let directory: string;
let members: Quorate[];
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-history-'));
  members = [];
});
afterEach(async () => {
  await Promise.all(members.map((member) => member.close()));
  rmSync(directory, { recursive: true, force: true });
});

/** Returns the options of each member of a three-member cluster. */
async function clusterOptions(): Promise<OpenOptions[]> {
  const ports = await freePorts(3);
  const urls = Object.fromEntries(ports.map((port, i) => [`m${i}`, `http://127.0.0.1:${port}`]));
  const tuning = { quotaBackendBytes: quotaBytes, heartbeatMs: 50, electionMs: 3_000 };
  const common = { cluster: { members: urls }, tuning, logger };
  return Object.keys(urls).map((name) => ({ ...common, name, dataDir: join(directory, name) }));
}

/**
 * Updates a few keys through `db` until this many bytes are written. Returns the number of rejected
 * writes.
 */
async function update(db: Quorate, bytes: number): Promise<number> {
  let rejected = 0;
  for (let written = 0; written < bytes; written += 10 * value.length) {
    const puts = Array.from({ length: 10 }, (_, i) => db.text.put(`counter/${i}`, value));
    for (const { status } of await Promise.allSettled(puts)) rejected += Number(status === 'rejected');
  }
  return rejected;
}

test('every member accepts updates that total many times its quota', async () => {
  members = await Promise.all((await clusterOptions()).map((options) => open(options)));
  for (const db of members) expect(await update(db, 3 * quotaBytes)).toBe(0);
  for (const db of members) expect((await db.maintenance.status()).errors).toEqual([]);
});

test('newer members compact for an older member', async ({ skip }) => {
  skip(earlierOpen === undefined, 'needs git, and the history of the repository');
  const [first, ...others] = await clusterOptions();
  // The first leader decides whether the cluster keeps its history, so the older member starts last.
  members = await Promise.all(others.map((options) => open(options)));
  const earlier = await earlierOpen!(first!);
  members.unshift(earlier);
  expect(earlier.isLeader).toBe(false);
  await update(earlier, 2 * quotaBytes);
  for (const db of members) {
    await expect.poll(() => update(db, value.length), { timeout: 60_000, interval: 500 }).toBe(0);
    expect(await update(db, quotaBytes / 4)).toBe(0);
  }
});

test('upgraded members compact legacy history when an older member fills up, and disarm its alarm', async ({
  skip,
}) => {
  skip(earlierOpen === undefined, 'needs git, and the history of the repository');
  const options = await clusterOptions();
  members = await Promise.all(options.map((one) => earlierOpen!(one)));
  await members[0]!.text.put('written', 'before the upgrade');
  for (const i of [1, 2]) {
    await members[i]!.close();
    members[i] = await open(options[i]!);
  }
  const [earlier, upgraded] = members as [Quorate, Quorate];
  await expect.poll(() => update(earlier, value.length), { timeout: 60_000 }).toBe(0);
  if (earlier.isLeader) await earlier.maintenance.moveLeader(upgraded.memberId);
  expect(await update(earlier, 2 * quotaBytes)).toBeGreaterThan(0);
  for (const db of members)
    await expect.poll(() => update(db, value.length), { timeout: 60_000, interval: 500 }).toBe(0);
});
