/**
 * Checks that a removed member does not raise a cluster's term, while tolerating the spurious
 * elections of a busy host.
 */
import { expect } from 'vitest';
import type { KvdProcess } from '../servers/kvd-process.ts';
import type { ChangingCluster } from './changing-cluster.ts';

/** Flags that make members log the election messages that the check reads. */
export const logsElections: readonly string[] = ['--log-level', 'info'];

/**
 * A member logs this first when its election timeout expires, and starts a new term only if it wins
 * the pre-vote.
 */
const missedLeader = 'became pre-candidate';
const began = 'became candidate';
/**
 * Maximum number of attempts. CPU starvation causes an election occasionally, whereas a disruptive
 * non-member causes one every time.
 */
const rounds = 5;

/**
 * Runs `round`, which starts and stops the non-members `strangers`, up to five times, until a round
 * passes without an election timeout on any member. No non-member may start a term in any round,
 * and the term and leader must not change in the last one. All processes must run with
 * {@link logsElections}.
 */
export async function keepsTerm(
  cluster: ChangingCluster,
  strangers: readonly KvdProcess[],
  round: () => Promise<void>,
): Promise<void> {
  const members = [...cluster.members.values()];
  expect(members.map(logOf).join('')).toContain(began);
  for (let left = rounds - 1; ; left--) {
    const leader = await cluster.leader();
    const { raftTerm } = await cluster.statusOf(leader);
    const [before, strangersBefore] = [members.map(logOf), strangers.map(logOf)];
    await round();
    expect(since(strangersBefore, strangers)).not.toContain(began);
    const nowLeads = await cluster.leader();
    const now = await cluster.statusOf(nowLeads);
    if (left > 0 && since(before, members).includes(missedLeader)) continue;
    expect(now.raftTerm).toBe(raftTerm);
    expect(nowLeads.options.name).toBe(leader.options.name);
    return;
  }
}

function logOf(member: KvdProcess): string {
  return member.log();
}

/** Returns what the members have logged since `before`. */
function since(before: readonly string[], members: readonly KvdProcess[]): string {
  return members.map((member, i) => member.log().slice(before[i]!.length)).join('');
}
