/** Scripted forced recoveries of a fleet. */
import type { CrashPointName } from '@quorate/base';
import { StoreReplacedError } from '@quorate/client';
import { expect, test, vi } from 'vitest';
import { simulate } from '../testing/fleet-scenario.ts';

const bump = 1_000_000_000;
const abandonText = 'see "Abandon a recovery, or insist on it" in docs/recovery.md';

test('a recovered fleet continues above the old revisions, also on the members that join it', () =>
  simulate(1, async (s) => {
    const [survivor, ...lost] = await s.bootstrap();
    await s.stop(...lost);
    await s.choose(survivor);
    expect(await s.force(survivor)).toBe(bump + 2);

    const replicas = [s.start(survivor.spec), s.start(), s.start()];
    for (const replica of replicas) expect(await s.stored(replica)).toEqual(['open', bump + 2]);
    expect(await s.put(replicas[1]!, 'paid')).toBe(bump + 3);
    await s.stop(...replicas);
    for (const replica of replicas.map(({ spec }) => s.start(spec)))
      expect(await s.stored(replica)).toEqual(['paid', bump + 3]);
  }));

test.for<[CrashPointName, number]>([
  ['walAfterSyncBeforeAck', 1],
  ['applyBetweenEntries', 2],
  ['backendAfterFlush', 1],
  ['walAfterAppendBeforeSync', 3],
  ['snapshotBeforeRelease', 1],
  ['backendBeforeCommit', 2],
  ['backendAfterFlush', 2],
  ['compactBeforeFinish', 1],
])('a recovery that loses power at %s:%i is completed by the next startup, with or without the flag', async (point) => {
  for (const isRepeated of [false, true]) {
    await simulate(2, async (s) => {
      const [survivor, ...lost] = await s.bootstrap();
      await s.stop(...lost);
      await s.choose(survivor);
      expect(await s.force(survivor, point)).toBeUndefined();
      if (isRepeated) await s.force(survivor);

      const replicas = [s.start(survivor.spec), s.start()];
      const [value, revision] = await s.stored(replicas[0]!);
      expect([value, revision % bump, revision > bump]).toEqual(['open', 2, true]);
      expect(await s.stored(replicas[1]!)).toEqual([value, revision]);
    });
  }
});

test('a directory without a seat file is bumped once', () =>
  simulate(3, async (s) => {
    const [survivor, ...lost] = await s.bootstrap();
    await s.stop(...lost);
    await s.choose(survivor);
    await survivor.spec.volume.disk.remove('seat');
    expect(await s.force(survivor)).toBe(bump + 2);
    expect(await s.stored(s.start(survivor.spec))).toEqual(['open', bump + 2]);
  }));

test('a directory without a seat file that has accepted a write is not bumped again, and does not yield', () =>
  simulate(3, async (s) => {
    const [survivor, ...others] = await s.bootstrap();
    await s.choose(survivor);
    await survivor.spec.volume.disk.remove('seat');
    expect(await s.force(survivor, undefined, {}, true)).toBe(bump + 3);
    await s.put(others[0], 'lost');

    const recovered = s.start(survivor.spec);
    await s.sleep(30_000);
    for (const replica of [recovered, ...others]) expect(await s.stored(replica)).toEqual(['open', bump + 3]);
    const { kvs } = await s.call(recovered, (db) => db.kv.get('order', { revision: bump + 2 }));
    expect(String(kvs[0]?.value)).toBe('open');
  }));

test('a directory that is forced with the settings of a fixed cluster is bumped each time', () =>
  simulate(4, async (s) => {
    const [survivor, ...lost] = await s.bootstrap();
    const initialCluster = [survivor, ...lost].map(({ name, sim }) => ({ name, peerUrls: [sim.url] }));
    await s.stop(...lost);
    await s.choose(survivor);
    expect(await s.force(survivor, undefined, { name: survivor.name, initialCluster })).toBe(bump + 2);
    expect(await s.force(survivor)).toBe(2 * bump + 2);
  }));

test.for(['at startup', 'while it runs'])('an abandoned recovery yields to a serving quorum %s', (when) =>
  simulate(1, async (s) => {
    const [survivor, ...others] = await s.bootstrap();
    await s.call(survivor, async (db) => db.kv.put('expires', '', { lease: (await db.lease.grant(2)).id }));
    await s.choose(survivor);
    await s.force(survivor);
    await s.put(others[0], 'paid');

    const abandoned = s.start(survivor.spec);
    if (when === 'while it runs') {
      // The others poll it for a while before it finds them.
      const resolve = vi.spyOn(abandoned, 'resolve').mockReturnValue([]);
      await s.sleep(12_000);
      expect(await s.call(abandoned, (db) => db.text.get('expires'))).toBeUndefined();
      resolve.mockRestore();
    }
    await s.fleet.waitFor(() => (abandoned.exitError === undefined ? 'the survivor to refuse to start' : undefined));
    expect(abandoned.exitError).toContain(abandonText);
    await s.stop(abandoned);
    for (const voter of others) expect(await s.call(voter, (db) => db.text.get('order'))).toBe('paid');

    // It remembers that, even if it boots first, until it is forced again.
    await s.stop(...others);
    const early = s.start(survivor.spec);
    await s.fleet.waitFor(() => (early.exitError === undefined ? 'the survivor to refuse again' : undefined));
    expect(early.exitError).toContain(abandonText);
    await s.stop(early);
    await s.force(survivor);
    expect(await s.stored(s.start(survivor.spec))).toEqual(['open', expect.any(Number)]);
  }),
);

test('a recovery with one seat polls every second until its first write', () =>
  simulate(
    1,
    async (s) => {
      const survivor = s.start();
      await s.put(survivor, 'open');
      await s.choose(survivor);
      await s.force(survivor);
      const recovered = s.start(survivor.spec);
      await s.sleep(30_000);

      const polls = vi.spyOn(recovered, 'resolve');
      await s.sleep(10_000);
      expect(polls.mock.calls.length).toBeGreaterThanOrEqual(7);
      await s.put(recovered, 'paid');
      polls.mockClear();
      await s.sleep(10_000);
      expect(polls.mock.calls.length).toBeLessThanOrEqual(2);
    },
    1,
  ));

test('a second recovery supersedes the voters that the first one has replaced, even before its first write', () =>
  simulate(9, async (s) => {
    const [first, ...lost] = await s.bootstrap();
    await s.stop(...lost);
    await s.choose(first);
    await s.force(first);
    const recovered = [s.start(first.spec), s.start(), s.start()];
    await s.put(recovered[0]!, 'paid');
    for (const replica of recovered) await s.stored(replica);
    await s.stop(...recovered);
    const { spec } = recovered[2]!;
    for (let i = 0; i < 2; i++) await s.force(recovered[2]!);

    const returned = lost.map((voter) => s.start(voter.spec));
    await s.fleet.ready(returned);
    const survivor = s.start(spec);
    await s.sleep(30_000);
    for (const replica of [survivor, ...returned]) expect((await s.stored(replica))[0]).toBe('paid');
  }));

test('a second recovery yields to the quorum of the first one, however often it is forced', () =>
  simulate(10, async (s) => {
    const [first, ...lost] = await s.bootstrap();
    await s.stop(...lost);
    await s.choose(first);
    await s.force(first);
    const recovered = [s.start(first.spec), s.start(), s.start()];
    for (const replica of recovered) await s.stored(replica);
    await s.choose(recovered[2]!);
    for (let i = 0; i < 2; i++) await s.force(recovered[2]!);
    await s.put(recovered[0]!, 'paid');

    const abandoned = s.start(recovered[2]!.spec);
    await s.fleet.waitFor(() => (abandoned.exitError === undefined ? 'the survivor to refuse to start' : undefined));
    expect(abandoned.exitError).toContain(abandonText);
  }));

test.for([1, 3])('a fleet whose join names one seed heals after %i of its voters have moved', (count) =>
  simulate(8, async (s) => {
    const voters = await s.bootstrap();
    // The seed misses a write, so it cannot become the leader.
    await s.stop(voters[0]);
    await s.put(voters[1], 'paid');
    await s.stop(...voters.slice(1, count));
    const moved = voters.slice(0, count).map(({ spec }) => s.start({ ...spec, address: s.fleet.freeAddress() }));
    s.fleet.listed = () => moved.slice(0, 1);
    await s.fleet.ready(moved);
    await s.sleep(10_000);

    const { replicas } = await s.call(moved[0]!, (db) => db.cluster.fleetStatus());
    const urls = [...moved, ...voters.slice(count)].map(({ sim }) => sim.url);
    expect(replicas.flatMap(({ peerURLs }) => peerURLs).sort()).toEqual(urls.sort());
  }),
);

test('a lost voter that returns without a quorum joins a recovery that has accepted no write', () =>
  simulate(5, async (s) => {
    const [survivor, returning, lost] = await s.bootstrap();
    await s.stop(returning, lost);
    await s.choose(survivor);
    await s.force(survivor);
    const returned = s.start(returning.spec);
    await s.sleep(3_000);
    s.start(survivor.spec);
    expect(await s.stored(returned)).toEqual(['open', bump + 2]);
  }));

test.for([1, 2])('a recovery that has served wins, and fails the watches of its %i-process replicas', (processCount) =>
  simulate(6, async (s) => {
    const [survivor, ...lost] = await s.bootstrap(processCount);
    await s.choose(survivor);
    await s.force(survivor);
    const map = await s.call(lost[0], (db) => db.text.follow(''));
    const watcher = await s.call(lost[0], async (db) => db.watch('idle'));
    const failure = watcher.next().catch((error: unknown) => error);
    await s.call(lost[0], (db) => db.text.put('lost', 'write'));

    const recovered = s.start(survivor.spec);
    const repair = s.fleet.takeAway([recovered], 'are cut off');
    await s.put(recovered, 'paid');
    // The acknowledged write is only in the log.
    s.fleet.takeAway([recovered], 'lose power')();
    repair();
    expect(await failure).toBeInstanceOf(StoreReplacedError);
    await s.call(lost[0], () => map.sync());
    expect([...map]).toEqual([['order', 'paid']]);
  }),
);

test('a spare that loses power after its first call to the survivor does not return to the old voters', () =>
  simulate(7, async (s) => {
    const [survivor, ...lost] = await s.bootstrap();
    const spare = s.start();
    await s.call(spare, (db) => db.text.get('order'));
    const repair = s.fleet.takeAway(lost, 'are cut off');
    await s.choose(survivor);
    await s.force(survivor);
    const recovered = s.start(survivor.spec);
    await s.fleet.ready([recovered]);
    await s.put(spare, 'paid');

    s.fleet.takeAway([recovered], 'lose power');
    s.fleet.takeAway([spare], 'lose power')();
    repair();
    await s.sleep(10_000);
    expect(spare.db).toBeUndefined();
  }));

test('a spare of a recovered fleet that finds only the old voters tells the operator what to do', () =>
  simulate(7, async (s) => {
    const [survivor, ...lost] = await s.bootstrap();
    const repair = s.fleet.takeAway(lost, 'lose power');
    await s.choose(survivor);
    await s.force(survivor);
    const recovered = [s.start(survivor.spec), s.start(), s.start()];
    for (const replica of recovered) await s.stored(replica);
    const spare = s.start();
    await s.put(spare, 'paid');

    await s.stop(spare, ...recovered);
    repair();
    const restarted = s.start(spare.spec);
    await s.sleep(30_000);
    expect(restarted.db).toBeUndefined();
    expect(s.fleet.cluster.trace.timeline()).toContain('has superseded it. Start the recovered voters');
  }));

test('a moved voter that finds no member reports its new address, and a new learner does not', () =>
  simulate(1, async (s) => {
    const { network, trace } = s.fleet.cluster;
    const warnings = (): string[] =>
      trace.events.flatMap(({ text }) => text.match(/^\S+(?= .*has a new address)/) ?? []);
    const [first, ...others] = await s.bootstrap();
    const ids = others.map(({ db }) => db!.memberId);
    await s.stop(first);
    const learner = s.start();
    const send = network.send.bind(network);
    vi.spyOn(network, 'send').mockImplementation((from, message, ...rest) => {
      if (ids.includes(message.to)) send(from, message, ...rest);
    });
    await s.sleep(10_000);
    expect(await learner.spec.volume.hasLog()).toBe(true);
    s.fleet.takeAway(others, 'lose power');
    await s.sleep(15_000);
    expect(warnings()).toEqual([]);

    await s.stop(learner);
    const moved = s.start({ ...first.spec, address: s.fleet.freeAddress(s.fleet.usedAddresses) });
    await s.sleep(15_000);
    expect(warnings()).toEqual([moved.name]);
  }));

test.for([1, 2, 4])(
  'a spare follows a recovery that it finds while its reports to the lost voters time out (seed %i)',
  (seed) =>
    simulate(seed, async (s) => {
      const voters = await s.bootstrap();
      for (const voter of voters) await s.stored(voter);
      const { leader } = await s.call(voters[0], (db) => db.maintenance.status());
      const survivor = voters.find(({ db }) => db!.memberId === leader)!;
      const spare = s.start();
      await s.put(spare, 'paid');
      s.fleet.takeAway(
        voters.filter((voter) => voter !== survivor),
        'are cut off',
      );
      const lookup = vi.spyOn(spare, 'resolve').mockReturnValue([]);
      await s.choose(survivor);
      await s.force(survivor);
      await s.put(s.start(survivor.spec), 'shipped');
      await s.sleep(30_000);
      lookup.mockRestore();
      s.start();
      expect(await s.stored(spare)).toEqual(['shipped', bump + 4]);
    }),
);

test('a spare whose join lists only itself follows no pending recovery at a remembered address', () =>
  simulate(
    1,
    async (s) => {
      const survivor = s.start();
      await s.put(survivor, 'open');
      const spare = s.start();
      await s.put(spare, 'paid');
      const lookup = vi.spyOn(spare, 'resolve').mockReturnValue([spare.spec.address]);
      await s.choose(survivor);
      await s.force(survivor);
      s.start(survivor.spec);
      await s.sleep(30_000);
      await expect(s.call(spare, (db) => db.kv.get('order', {}, { timeoutMs: 1_000 }))).rejects.toThrow(
        /deadline|timed out|unavailable/i,
      );
      lookup.mockRestore();
      expect(await s.put(spare, 'shipped')).toBe(bump + 4);
    },
    1,
  ));

test('a forced copy at an address that spares remember supersedes no voter', () =>
  simulate(1, async (s) => {
    const [original, ...voters] = await s.bootstrap();
    const replicas = [...voters, s.start(), s.start()];
    for (const replica of replicas) await s.call(replica, (db) => db.text.get('order'));
    const join = replicas.map(({ spec }) => spec.address);
    for (const replica of replicas) vi.spyOn(replica, 'resolve').mockReturnValue(join);
    await s.choose(original);
    await s.force(original, undefined, {}, true);
    await s.put(voters[0], 'paid');
    vi.spyOn(s.start(original.spec), 'resolve').mockReturnValue([original.spec.address]);
    await s.sleep(30_000);
    for (const replica of replicas) expect(await s.call(replica, (db) => db.text.get('order'))).toBe('paid');
  }));
