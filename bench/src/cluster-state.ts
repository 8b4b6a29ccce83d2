/** Queries a running cluster for its leader, health, replication progress and consistency. */
import type { Client } from '@quorate/client';
import type { RestartableMember } from './restartable-cluster.ts';

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, Math.max(0, ms)));
}

export async function leaderOf(client: Client, members: readonly RestartableMember[]): Promise<RestartableMember> {
  for (;;) {
    for (const member of members) {
      const status = await client.maintenance.status(member.endpoint, { timeoutMs: 2_000 }).catch(() => undefined);
      if (status !== undefined && status.leader !== 0n && status.leader === status.header?.memberId) return member;
    }
    await sleep(100);
  }
}

/** Uses plain HTTP, because the client backs off from a member that was unreachable. */
async function httpGet({ endpoint }: RestartableMember, path: string): Promise<string | undefined> {
  return fetch(`http://${endpoint}${path}`, { signal: AbortSignal.timeout(2_000) }).then(
    async (response) => (response.ok ? response.text() : undefined),
    () => undefined,
  );
}

/** Returns the sum of a metric over all labels, or undefined if the member does not respond. */
export async function metricOf(member: RestartableMember, name: string): Promise<number | undefined> {
  const text = await httpGet(member, '/metrics').catch(() => undefined);
  if (text === undefined) return undefined;
  const found = [...text.matchAll(new RegExp(`^${name}(?:\\{[^}]*\\})? (\\S+)$`, 'gm'))];
  return found.reduce((sum, [, value]) => sum + Number(value), 0);
}

/** Waits until the member is healthy. Rejects after `withinMs`. */
export async function untilHealthy(member: RestartableMember, withinMs = 600_000): Promise<void> {
  const deadlineMs = performance.now() + withinMs;
  while ((await httpGet(member, '/health')) === undefined) {
    if (performance.now() > deadlineMs) throw new Error(`timed out waiting for ${member.endpoint} to become healthy`);
    await sleep(20);
  }
}

/** Waits until the follower has applied what another member had applied 100 ms earlier. */
export async function untilCaughtUp(
  follower: RestartableMember,
  members: readonly RestartableMember[],
  withinMs: number,
): Promise<boolean> {
  const deadlineMs = performance.now() + withinMs;
  const appliedBy = (member: RestartableMember): Promise<number | undefined> =>
    metricOf(member, 'etcd_server_proposals_applied_total');
  const other = members.find((member) => member !== follower)!;
  while (performance.now() < deadlineMs) {
    const goal = await appliedBy(other);
    await sleep(100);
    const applied = await appliedBy(follower);
    if (goal !== undefined && applied !== undefined && applied >= goal) return true;
  }
  return false;
}

export async function areEqual(client: Client, members: readonly RestartableMember[]): Promise<boolean> {
  await sleep(1_000);
  const hashes = await Promise.all(
    members.map(async ({ endpoint }) => (await client.maintenance.hashKv(endpoint, 0, { timeoutMs: 300_000 })).hash),
  );
  return new Set(hashes).size === 1;
}
