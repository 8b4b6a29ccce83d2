/** Explains why there is no leader and suggests a remedy. */
import type { Problem } from '@quorate/base';
import { unresolved } from '../peers/peer-outage.ts';

/** Another voter as this member sees it. */
interface Voter {
  readonly name: string;
  /** Why the voter is unreachable (empty if unknown), or undefined if it is reachable. */
  readonly outage: string | undefined;
}

/** Grace period that covers a normal election, which takes 1 to 2 seconds. */
const graceMs = 5_000;
/** Time needed to detect that a silent connection is dead. */
const silenceMs = 15_000;
const repeatMs = 60_000;

export interface Leaderless {
  readonly forMs: number;
  readonly others: readonly Voter[];
  /** False if this member is a learner. */
  readonly hasVote: boolean;
}

export function missingLeader({ forMs, others, hasVote }: Leaderless): Problem | undefined {
  if (forMs < graceMs) return undefined;
  const missing = others.filter(({ outage }) => outage !== undefined);
  const voters = others.length + Number(hasVote);
  const reached = voters - missing.length;
  const needed = Math.floor(voters / 2) + 1;
  const unreachable = missing.map(({ name, outage }) => (!outage ? name : `${name} (${outage})`)).join(', ');
  const facts = { forMs: Math.round(forMs), reached, needed, unreachable };
  if (reached >= needed) {
    if (forMs < silenceMs) return undefined;
    const message = 'no leader, so writes are blocked, although a quorum of members is connected';
    return { level: 'error', message, facts, repeatMs };
  }
  const message = 'no leader, so writes are blocked: this member cannot reach a quorum';
  return { level: 'error', message, facts: { ...facts, advice: adviceFor(missing) }, repeatMs };
}

function adviceFor(missing: readonly Voter[]): string {
  // A new learner knows no voters until a leader has sent it the member list.
  if (missing.length === 0) return "check that the cluster has a leader, and that it can reach this member's peer URL";
  return missing.every(({ outage }) => outage?.includes(unresolved))
    ? 'fix DNS resolution on this host, or the host names in the peer URLs'
    : 'start the missing members, or restore network connectivity to them';
}
