/** A member's reaction to a disk that fails, in virtual time. */
import { memberDefaults } from '@quorate/server';
import { expect, test } from 'vitest';
import { SimCluster } from './cluster/sim-cluster.ts';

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
