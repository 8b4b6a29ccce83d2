/** A member's reaction to a disk that fails, in virtual time. */
import { silentLogger, silentMeter } from '@quorate/base';
import { Status, services } from '@quorate/proto';
import { guardedMethods, MemberChannel, memberDefaults, memberServices } from '@quorate/server';
import { expect, test } from 'vitest';
import { SimCluster } from './cluster/sim-cluster.ts';
import { injectedError } from './cluster/sim-disk.ts';

test('a member exits when the sync of the idle mark fails, although no request waits for it', async () => {
  const cluster = new SimCluster({ seed: 1, size: 1, config: memberDefaults });
  const member = cluster.members[0]!;
  cluster.start();
  await cluster.runUntil('a leader', () => cluster.converged(), 30_000);
  // Startup has no more writes, but the log is not idle for long enough to be marked.
  await cluster.run(60);
  member.conditions.failsSyncs = true;

  await cluster.run(memberDefaults.electionMs);

  expect([member.alive, cluster.trace.timeline()]).toEqual([false, expect.stringContaining('cannot sync wal')]);
});

test('a call that waits for a failing store commit gets UNAVAILABLE, and nothing is left unhandled', async () => {
  const cluster = new SimCluster({ seed: 1, size: 1, config: memberDefaults });
  const host = cluster.members[0]!;
  cluster.start();
  await cluster.runUntil('a leader', () => cluster.converged(), 30_000);
  await cluster.run(1_000);
  const clock = host.clock.forProcess(host.process!.guard);
  const { methods } = guardedMethods(host.running!, memberServices(host.running!), {
    clock,
    meter: silentMeter,
    guards: [],
  });
  const channel = new MemberChannel(methods, { clock, logger: silentLogger });
  const attempt = { timeoutMs: undefined, signal: undefined, metadata: {} };
  const { memberAdd, memberRemove } = services.cluster.methods;
  const learner = memberAdd.request.encode({ peerURLs: ['http://learner:2380'], isLearner: true });
  const added = channel.unary(memberAdd.path, learner, attempt);
  await cluster.run(1_000);
  const { id } = memberAdd.response.decode(await added).member!;
  host.at('backendBeforeCommit', () => {
    throw injectedError('backend', 'ENOSPC');
  });
  let failure: unknown;

  // The removal of a member waits for a commit.
  channel
    .unary(memberRemove.path, memberRemove.request.encode({ id }), attempt)
    .catch((error: unknown) => (failure = error));
  await cluster.run(1_000);

  expect([host.alive, failure]).toMatchObject([false, { status: Status.UNAVAILABLE }]);
});

test('the run fails if a member exits on an ENOSPC that it must survive', async () => {
  const cluster = new SimCluster({ seed: 1, size: 1, config: memberDefaults });
  const host = cluster.members[0]!;
  cluster.limitsToDisk = true;
  cluster.start();
  await cluster.runUntil('the member to publish itself', () => host.isPublished, 30_000);

  host.fail(injectedError('wal', 'ENOSPC', false), host.process!);

  await expect(cluster.run(1)).rejects.toThrow('m1 failed: StorageError: cannot write wal: ENOSPC');
});
