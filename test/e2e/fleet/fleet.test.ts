/** Runs replicas with `cluster.voters` on loopback, with real disks and peer credentials. */
import { mkdirSync, renameSync, rmSync } from 'node:fs';
import { Client } from 'quorate/client';
import { expect, onTestFinished, test, vi } from 'vitest';
import { eventually, Fleet, silent } from '../../support/fleet/fleet.ts';
import { freePorts } from '../../support/ports.ts';
import { TestCa } from '../../support/security/certificates.ts';

test('four replicas share three seats through a restart, a handover and a replacement', async () => {
  const ca = new TestCa();
  onTestFinished(() => ca.close());
  const { cert: peerCertFile, key: peerKeyFile } = ca.issue('peer');
  const fleet = new Fleet(await freePorts(4), { voters: 3, peerCertFile, peerKeyFile, peerTrustedCaFile: ca.cert });
  const all = await Promise.all([0, 1, 2, 3].map((i) => fleet.start(i)));
  await fleet.settled(3);
  expect(new Set(all.map((db) => db.clusterId)).size).toBe(1);
  const spare = all.findIndex((db) => db.memberId === 0n);
  const [restarted, leaving, staying] = fleet.voters as [number, number, number];
  const client = all[spare]!;
  const seen: string[] = [];
  const { header } = await client.kv.put('step', 'start');
  const watching = (async () => {
    for await (const update of client.watch('step', { startRevision: header!.revision }))
      for (const { kv } of 'events' in update ? update.events : []) if (seen.push(String(kv!.value)) === 3) return;
  })();
  expect(fleet.hasData(spare)).toBe(false);

  const { memberId } = all[restarted]!;
  await fleet.stop(restarted);
  await client.kv.put('step', 'restart');
  expect((await fleet.start(restarted)).memberId).toBe(memberId);
  expect(fleet.hasData(spare)).toBe(false);

  await all[leaving]!.leave({ timeoutMs: eventually.timeout });
  expect(fleet.hasData(leaving)).toBe(false);
  await all[leaving]!.kv.put('step', 'handover');
  await fleet.settled(3);
  expect(fleet.voters.sort()).toEqual([restarted, spare, staying].sort());
  await watching;
  expect(seen).toEqual(['start', 'restart', 'handover']);

  // The leader's grace period applies, so all replicas restart with a short one.
  const cluster = { voterGraceMs: 2_000, join: fleet.urls };
  await Promise.all([0, 1, 2, 3].map((i) => fleet.stop(i)));
  await Promise.all([restarted, spare, leaving].map((i) => fleet.start(i, { cluster })));
  await fleet.settled(3);
  const returned = await fleet.start(staying, { cluster });
  expect(await returned.text.get('step')).toBe('handover');
  await vi.waitFor(() => expect(fleet.hasData(staying)).toBe(false), eventually);
  expect([leaving, staying].flatMap((i) => fleet.setAside(i))).toEqual([]);
});

test('a voter that returns with an empty disk opens only when its seat is filled again', async () => {
  const fleet = new Fleet(await freePorts(3), { voters: 3 });
  const [first, , lost] = await Promise.all([0, 1, 2].map((i) => fleet.start(i)));
  const { memberId } = lost!;
  await first!.kv.put('k', 'v');
  await fleet.stop(2);
  rmSync(fleet.dataDir(2), { recursive: true });
  const returned = await fleet.start(2);
  expect([0n, memberId]).not.toContain(returned.memberId);
  expect(await returned.text.get('k')).toBe('v');
});

test.each([
  [{ voters: 2 }, 'cluster.voters must be an odd number'],
  [{ voters: 3, bootstrapExpect: 5 }, 'omit cluster.bootstrapExpect'],
  [{ voters: 3, voterGraceMs: 10 }, 'cluster.voterGraceMs must be at least'],
  [{ voters: 3, rejoinAfterDataLoss: false }, 'cluster.voters implies cluster.rejoinAfterDataLoss'],
  [{ voterGraceMs: 60_000 }, 'has no effect without cluster.voters'],
])('rejects the options %o', async (options, message) => {
  await expect(new Fleet(await freePorts(1), options).start(0)).rejects.toThrow(message);
});

test('the last voter keeps its seat until a successor starts, and its peer port serves no outsider', async () => {
  const fleet = new Fleet(await freePorts(2), { voters: 1 });
  const first = await fleet.start(0);
  await first.kv.put('k', 'v');
  await expect(first.leave({ timeoutMs: 200 })).rejects.toThrow('no other replica has taken the seat');
  expect(await first.text.get('k')).toBe('v');
  await using outsider = new Client({ endpoints: [fleet.urls[0]!], logger: silent });
  await expect(outsider.kv.get('k')).rejects.toThrow('requires the peer secret');

  const second = await fleet.start(1);
  await first.leave({ timeoutMs: eventually.timeout });
  await fleet.stop(0);
  expect(await second.text.get('k')).toBe('v');
  await fleet.settled(1);
});

test('a replica explains that a leader without cluster.voters gives it no seat', async () => {
  const fleet = new Fleet(await freePorts(2), {});
  const leader = await fleet.start(0, { cluster: { bootstrapExpect: 1 } });
  await expect(leader.leave()).rejects.toThrow('leave() needs cluster.voters');
  const stop = new AbortController();
  const warn = (_message: string, fields?: object): void => stop.abort(fields);
  await expect(
    fleet.start(1, { cluster: { voters: 3 }, logger: { ...silent, warn }, signal: stop.signal }),
  ).rejects.toEqual({
    reason: expect.stringContaining('all members must run with cluster.voters'),
  });
  expect((await leader.cluster.memberList()).members).toHaveLength(1);
});

test('a pending leave() rejects with the fatal error that ends the replica', async () => {
  const fleet = new Fleet(await freePorts(1), { voters: 1 });
  const onFatal = vi.fn();
  const leaving = (await fleet.start(0, { onFatal })).leave({ timeoutMs: eventually.timeout });
  renameSync(fleet.dataDir(0), fleet.dataDir(1));
  mkdirSync(fleet.dataDir(0));
  expect([[await leaving.catch((error: unknown) => error)]]).toEqual(onFatal.mock.calls);
});

test("a replica with a running voter's URL says so, in a warning and in its timeout", async () => {
  const fleet = new Fleet(await freePorts(2), { voters: 1 });
  await fleet.start(0);
  const warn = vi.fn();
  const cluster = { initialAdvertisePeerUrls: [fleet.urls[0]!] };
  const reason = expect.stringContaining('the peer URL of the running voter r0');
  await expect(fleet.start(1, { cluster, logger: { ...silent, warn }, timeoutMs: 8_000 })).rejects.toMatchObject({
    message: reason,
  });
  expect(warn).toHaveBeenCalledWith('waiting for the cluster', { reason });
});
