/**
 * Tests rejoining after data loss in a mixed-version cluster. It succeeds under a current leader,
 * and waits under an older one.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { type OpenOptions, open, type Quorate } from 'quorate';
import { afterEach, expect, test, vi } from 'vitest';
import { freePorts } from '../../support/ports.ts';
import { releasedOpen } from '../../support/upgrades/released.ts';

const earlierOpen = await releasedOpen('6679145');
const soon = { timeout: 60_000, interval: 100 };

const directory = mkdtempSync(join(tmpdir(), 'kvd-forming-upgrade-'));
const running: Quorate[] = [];
afterEach(async () => {
  await Promise.all(running.splice(0).map((member) => member.close()));
  rmSync(directory, { recursive: true, force: true });
});

async function lead(member: Quorate): Promise<void> {
  await vi.waitFor(async () => {
    const leader = running.find((one) => one.isLeader);
    if (leader !== member) await leader?.maintenance.moveLeader(member.memberId).catch(() => undefined);
    expect(running.every((one) => one.leader === member.memberId)).toBe(true);
  }, soon);
}

test(
  'a member that lost its data rejoins a cluster with an older member',
  needs('the history of this repository', earlierOpen !== undefined),
  async () => {
    const ports = await freePorts(3);
    const members = Object.fromEntries(ports.map((port, i) => [`m${i + 1}`, `http://127.0.0.1:${port}`]));
    const reasons: string[] = [];
    const warn = (message: string, fields?: object): void => {
      if (message === 'waiting for the cluster') reasons.push(JSON.stringify(fields));
    };
    const logger = { debug: () => {}, info: () => {}, warn, error: () => {} };
    const options = (name: string, incarnation = 1): OpenOptions => ({
      name,
      dataDir: join(directory, `${name}-${incarnation}`),
      cluster: { members, ...(incarnation > 1 ? { rejoinAfterDataLoss: true } : {}) },
      logger,
    });
    running.push(...(await Promise.all([open(options('m1')), earlierOpen!(options('m2')), open(options('m3'))])));
    const [current, earlier, lost] = running as [Quorate, Quorate, Quorate];
    await current.kv.put('k', 'v');
    await lead(earlier);
    running.pop();
    await lost.close();
    const returning = open(options('m3', 2));
    await vi.waitFor(() => expect(reasons.join()).toContain('it runs an earlier version that cannot admit'), soon);
    await lead(current);
    const returned = await returning;
    running.push(returned);
    await vi.waitFor(async () => {
      for (const member of running) {
        const list = await member.cluster.memberList();
        expect(list.members.map(({ name, isLearner }) => `${name} ${isLearner}`).sort()).toEqual([
          'm1 false',
          'm2 false',
          'm3 false',
        ]);
        expect(list.members.flatMap(({ peerURLs }) => peerURLs).sort()).toEqual(Object.values(members).sort());
      }
    }, soon);
    expect(returned.memberId).not.toBe(lost.memberId);
    expect((await returned.kv.get('k')).kvs[0]!.value.toString()).toBe('v');
  },
);
