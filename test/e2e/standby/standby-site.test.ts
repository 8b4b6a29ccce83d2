/**
 * Groups with placement constraints and virtual IPs, under two concurrent faults, on kvd and etcd.
 * No program may run twice, no address may be on two hosts for more than a second, and everything
 * must recover automatically. With watchdogs, that also holds after a host freezes.
 */

import { SeededRandom } from '@quorate/base';
import { needs, scaled, testSeed } from '@quorate/base/testing';
import { describe, expect, test } from 'vitest';
import { needsNetworkHosts } from '../../support/network/network-hosts.ts';
import { installedEtcds } from '../../support/servers/etcd-process.ts';
import { kvdProgram, waitFor } from '../../support/servers/kvd-process.ts';
import { siteFaults } from '../../support/standby/site-faults.ts';
import { StandbySite } from '../../support/standby/standby-site.ts';

/** Each round injects two faults. */
const rounds = scaled(1);
const isLong = rounds > 1;
const seed = testSeed();
const hosts = isLong ? ['a', 'b', 'c', 'd', 'e', 'f'] : ['a', 'b', 'c'];
/** Settings by group. */
const arrangement: Readonly<Record<string, readonly string[]>> = {
  db: [],
  ...(isLong ? { api: ['after=db', 'spread=db'], queue: ['antiAffinity=db'], jobs: ['spread=db,api,queue'] } : {}),
  web: [`colocation=${isLong ? 'api' : 'db'}`],
};
const groups = Object.keys(arrangement);
/** In seconds. The long run uses the default, because 60 processes share the host. */
const failoverDelay = isLong ? 10 : 3;
/** Must not exceed half the failover delay. */
const watchdogMs = isLong ? 4_000 : 1_000;
/** Allows for slow process startup while other tests are running. */
const doubleMaxMs = isLong ? 1_000 : 5_000;

function isRight(active: ReadonlyMap<string, string>): boolean {
  const isColocated = active.get('web') === active.get(isLong ? 'api' : 'db');
  return isColocated && (!isLong || active.get('queue') !== active.get('db'));
}

async function arrange(site: StandbySite): Promise<void> {
  for (const group of groups) {
    await waitFor(`set ${group}`, 60_000, () => site.kvctl('set', group, `failoverDelay=${failoverDelay}`));
    for (const host of hosts) site.run(host, group);
    await waitFor(`${group} runs`, 60_000, async () => site.last(group));
  }
  for (const [group, settings] of Object.entries(arrangement)) {
    if (settings.length > 0) expect(await site.kvctl('set', group, ...settings)).toBeDefined();
  }
}

async function play(site: StandbySite, isWatched: boolean): Promise<void> {
  const random = new SeededRandom(seed);
  const pick = <T>(list: readonly T[]): T => list[random.below(list.length)]!;
  for (let round = 0; round < rounds; round++) {
    const active = await site.settled();
    const before = site.starts.length;
    const doublesBefore = site.doubles.length;
    const resetsBefore = site.resetCount;
    const first = pick(groups);
    const others = groups.filter((group) => active.get(group) !== active.get(first));
    const struck = [first, ...(others.length === 0 ? [] : [pick(others)])].map((group) => {
      return { fault: pick(Object.keys(siteFaults)), at: { host: active.get(group)!, group } };
    });
    const description = struck.map(({ fault, at }) => `${fault} at ${at.host} (${at.group})`).join(', ');
    const beganMs = performance.now();
    await Promise.all(struck.map(({ fault, at }) => siteFaults[fault]!(site, at, failoverDelay)));
    await site.settled();
    if (isLong) console.log(`${((performance.now() - beganMs) / 1_000).toFixed(1)} s: ${description}`);
    const isFrozen = struck.some(({ fault }) => fault.startsWith('freezeHost'));
    if (isWatched && isFrozen) expect(site.resetCount, description).toBeGreaterThan(resetsBefore);
    const overlaps = site.starts.slice(before).filter(({ alone }) => !alone);
    const doubles = site.doubles.slice(doublesBefore);
    const found = { description, overlaps: isFrozen && !isWatched ? [] : overlaps, doubles };
    expect(found).toEqual({ description, overlaps: [], doubles: [] });
  }
}

const etcd = installedEtcds().at(-1)?.etcd;
const all = { kvd: [process.execPath, kvdProgram], ...(etcd === undefined ? {} : { etcd: [etcd] }) };
/** The short run uses only one server, because the examples already run on kvd. */
const servers = Object.entries(all).slice(isLong ? 0 : -1);
const runs = servers.flatMap(([name, server]) => [
  ...(isLong ? [{ name, server, isWatched: false }] : []),
  { name: `${name} and watchdogs`, server, isWatched: true },
]);
const setup = { ...needsNetworkHosts(), ...needs('arping'), ...needs('flock'), ...needs('bridge') };

describe('placement constraints under faults', setup, () => {
  test.each(runs)('with $name', { timeout: 300_000 + rounds * 60_000 }, async ({ server, isWatched }) => {
    const watching = { watchdogMs: isWatched ? watchdogMs : undefined };
    const site = new StandbySite({ hosts, groups, server, ...watching, doubleMaxMs, isRight });
    try {
      await site.start();
      await arrange(site);
      await play(site, isWatched);
    } catch (error) {
      throw new Error(site.log(), { cause: error });
    } finally {
      await site.close();
    }
  });
});
