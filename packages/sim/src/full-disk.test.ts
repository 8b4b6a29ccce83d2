/** The invariants of a store whose disk is smaller than its quota, in virtual time. */
import { AlarmType, PutRequest, RequestOp, services } from '@quorate/proto';
import { expect, test, vi } from 'vitest';
import { SimCluster, type SimConfig } from './cluster/sim-cluster.ts';
import type { SimMember } from './cluster/sim-member.ts';

const { compact, deleteRange, put, range, txn } = services.kv.methods;
const mebibyte = 1024 ** 2;
const capacityBytes = 16 * mebibyte;
const value = Buffer.alloc(capacityBytes / 200);
const everything = { key: Buffer.from('a'), rangeEnd: Buffer.from('z') };

class Scenario {
  readonly cluster: SimCluster;
  /** The member with the small disk. */
  readonly host: SimMember;
  readonly logged: string[] = [];
  #records = 0;

  constructor(size: number, settings: SimConfig = {}) {
    const config = { compactOnNoSpace: true, disarmNoSpace: true, walSegmentBytes: 256 * 1024, ...settings };
    this.cluster = new SimCluster({ seed: 1, size, config });
    this.host = this.cluster.members[0]!;
    this.host.capacityBytes = capacityBytes;
    for (const level of ['warn', 'error'] as const)
      vi.spyOn(this.cluster.output.logger, level).mockImplementation((message) => void this.logged.push(message));
  }

  /** The part of the disk that the store's file takes. */
  get usedFraction(): number {
    return this.host.running!.state.backend.sizeBytes() / capacityBytes;
  }

  get isAlarmed(): boolean {
    return this.cluster.members.some(({ running }) => running!.state.alarms.any(AlarmType.NOSPACE));
  }

  run(main: () => Promise<void>): Promise<void> {
    this.cluster.start();
    return this.cluster.simulate(() => this.cluster.converge().then(main));
  }

  /** Returns the error of a put, whose key is new by default. */
  async put(key = `record/${this.#records++}`, host = this.host): Promise<string | undefined> {
    return (await this.cluster.requests.send(host, put, { key: Buffer.from(key), value })).error;
  }

  /** Puts `count` values one at a time, and returns the first error. */
  async fill(count = 400, key?: string): Promise<string | undefined> {
    for (let i = 0; i < count; i++) {
      const error = await this.put(key);
      if (error !== undefined) return error;
      await this.cluster.scheduler.sleep(20);
    }
    return undefined;
  }
}

test('a store warns, rejects writes without an alarm, restarts, and continues after a delete', async () => {
  const scenario = new Scenario(1);
  const { cluster, host } = scenario;
  await scenario.run(async () => {
    expect(await scenario.fill(120)).toBeUndefined();
    expect(scenario.logged).toEqual([]);
    expect(await scenario.fill(40)).toBeUndefined();
    expect(scenario.logged).toContainEqual(expect.stringContaining('running out of disk space'));
    expect(await scenario.fill()).toBe('noSpace');
    expect([scenario.usedFraction.toFixed(1), scenario.isAlarmed]).toEqual(['0.9', false]);
    const { dbSizeDiskLimit = 0, dbSizeQuota } = host.running!.maintenance.status();
    expect([(dbSizeDiskLimit / capacityBytes).toFixed(1), dbSizeQuota]).toEqual(['0.9', 2 * 1024 ** 3]);
    await cluster.scheduler.sleep(200);
    expect(scenario.logged).toContain('the disk is full, so this member rejects writes');

    host.crash('power');
    host.start();
    await cluster.converge();
    expect(await scenario.put()).toBe('noSpace');
    expect((await cluster.requests.send(host, range, { key: Buffer.from('record/0') })).error).toBeUndefined();
    expect((await cluster.requests.send(host, deleteRange, everything)).error).toBeUndefined();
    expect(await scenario.fill(160)).toBeUndefined();
  });
});

test('an emptied standalone store gives its space back', async () => {
  const scenario = new Scenario(1, { embedded: 'standalone' });
  const { cluster, host } = scenario;
  await scenario.run(async () => {
    expect(await scenario.fill()).toBe('noSpace');
    await cluster.requests.send(host, deleteRange, everything);
    await cluster.requests.send(host, compact, { revision: host.running!.state.store.currentRevision, physical: true });
    await cluster.scheduler.sleep(3_000);
    expect([scenario.usedFraction.toFixed(1), cluster.hits.get('defragAfterRename')]).toEqual(['0.0', 1]);
  });
});

test('a burst of twice the disk gets all that fits, and no more', async () => {
  const scenario = new Scenario(1);
  await scenario.run(async () => {
    const errors = await Promise.all(Array.from({ length: 400 }, () => scenario.put()));
    await scenario.cluster.scheduler.sleep(1_000);
    expect(new Set(errors)).toEqual(new Set([undefined, 'noSpace']));
    expect(scenario.usedFraction.toFixed(1)).toBe('0.9');
  });
});

test('the next write sees that another program has freed space', async () => {
  const scenario = new Scenario(1);
  await scenario.run(async () => {
    scenario.host.capacityBytes = mebibyte;
    await scenario.cluster.scheduler.sleep(1_200);
    expect(await scenario.put()).toBe('noSpace');
    scenario.host.capacityBytes = capacityBytes;
    expect(await scenario.put()).toBeUndefined();
  });
});

test("one member's full disk leaves the others writable", async () => {
  const scenario = new Scenario(3);
  await scenario.run(async () => {
    expect(await scenario.fill()).toBe('noSpace');
    await scenario.cluster.scheduler.sleep(1_000);
    const errors = await Promise.all(scenario.cluster.members.map((member) => scenario.put('key', member)));
    expect([errors, scenario.isAlarmed]).toEqual([['noSpace', undefined, undefined], false]);
  });
});

test('without a quorum, writes that wait for the disk time out', async () => {
  const scenario = new Scenario(3);
  const { cluster } = scenario;
  for (const member of cluster.members) member.capacityBytes = capacityBytes;
  await scenario.run(async () => {
    const leader = cluster.members.find(({ running }) => running!.leadership.isLeader)!;
    for (const member of cluster.members) if (member !== leader) member.crash('power');
    const startedMs = cluster.scheduler.nowMs;
    const errors = await Promise.all(Array.from({ length: 100 }, () => scenario.put(undefined, leader)));
    expect(errors.filter((error) => !error?.startsWith('timeout'))).toEqual([]);
    expect(cluster.scheduler.nowMs - startedMs).toBeLessThan(10_000);
  });
});

test('history is compacted before the disk rejects a write', async () => {
  const scenario = new Scenario(1);
  await scenario.run(async () => expect(await scenario.fill(400, 'key')).toBeUndefined());
  expect(scenario.logged).toEqual([]);
});

test('a store without automatic compaction keeps its history until it is compacted', async () => {
  const scenario = new Scenario(1, { compactOnNoSpace: false });
  const { cluster, host } = scenario;
  await scenario.run(async () => {
    expect(await scenario.fill(400, 'key')).toBe('noSpace');
    const { compactRevision, currentRevision: revision } = host.running!.state.store;
    expect(compactRevision).toBe(-1);
    await cluster.requests.send(host, compact, { revision, physical: true });
    expect(await scenario.put()).toBeUndefined();
  });
});

test('a fragmented store is defragmented while its copy still fits', async () => {
  const autoCompaction = { mode: 'periodic', periodMs: 3_600_000, versionsMax: 6 } as const;
  const scenario = new Scenario(1, { autoCompaction });
  scenario.cluster.gapFraction = 0.9;
  await scenario.run(async () => {
    expect(await scenario.fill(300, 'session')).toBeUndefined();
    expect(scenario.cluster.hits.get('defragAfterRename')).toBeGreaterThan(2);
    expect(scenario.usedFraction).toBeLessThan(0.5);
  });
});

test('a lower quota still raises the alarm, and is what the status reports', async () => {
  const scenario = new Scenario(1, { quotaBackendBytes: 4e6 });
  await scenario.run(async () => {
    expect(await scenario.fill()).toBe('noSpace');
    expect([scenario.isAlarmed, scenario.host.running!.maintenance.status().dbSizeQuota]).toEqual([true, 4e6]);
  });
});

test("another program's files cost no history, and the status says that deleting keys cannot help", async () => {
  const scenario = new Scenario(1, { embedded: 'standalone' });
  const { cluster, host } = scenario;
  await scenario.run(async () => {
    await scenario.fill(120);
    await scenario.fill(6, 'key');
    await cluster.scheduler.sleep(500);
    host.capacityBytes = host.running!.state.backend.sizeBytes() + 1.1 * mebibyte;
    await cluster.scheduler.sleep(1_200);
    expect(await scenario.put()).toBe('noSpace');
    const { maintenance, state } = host.running!;
    expect([state.store.compactRevision, maintenance.status().dbSizeDiskLimit]).toEqual([-1, 1]);
  });
});

test('keys that have filled the disk expire without taking the floor', async () => {
  const scenario = new Scenario(1, { embedded: 'standalone' });
  const { cluster, host } = scenario;
  const { requests, scheduler } = cluster;
  await scenario.run(async () => {
    for (let id = 1n, error: string | undefined; error === undefined; id++) {
      await requests.send(host, services.lease.methods.leaseGrant, { id, ttl: 20 });
      const success = Array.from({ length: 20 }, (_, i) =>
        RequestOp.create({ requestPut: PutRequest.create({ key: Buffer.alloc(8_000, `${id}/${i}/`), lease: id }) }),
      );
      ({ error } = await requests.send(host, txn, { success }));
    }
    // A restart makes all leases expire at the same time.
    host.crash('power');
    host.start();
    await cluster.converge();
    let peakFraction = 0;
    for (let i = 0; i < 1_200 && host.running!.state.store.keyCount > 0; i++) {
      await scheduler.sleep(50);
      peakFraction = Math.max(peakFraction, scenario.usedFraction);
    }
    expect(host.running!.state.store.keyCount).toBe(0);
    expect((1 - peakFraction) * capacityBytes).toBeGreaterThan(mebibyte);
  });
});
