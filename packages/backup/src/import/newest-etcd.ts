/** Finds the member of a stopped etcd cluster that has every acknowledged write. */
import { formatId } from '@quorate/base';
import { BackupError } from '../backup-error.ts';
import type { EtcdFinalState } from './import-etcd.ts';

/**
 * Returns the member whose log would win an election. An acknowledged write is on a quorum of
 * voters, so the most up-to-date log of any quorum has it. Throws BackupError if `ends` is less
 * than a quorum or includes a member of another cluster.
 */
export function newestEtcd<T extends EtcdFinalState>(ends: readonly T[]): T {
  const newest = ends.reduce((best, one) => (isNewer(one, best) ? one : best));
  const { members } = newest.old;
  const given = new Set(ends.map(({ old }) => old.memberId));
  const foreignId = [...given].find((id) => !members.some((member) => member.id === id));
  if (foreignId !== undefined) {
    throw new BackupError(
      `member ${formatId(foreignId)} is not in the cluster of the other members: omit its directory`,
    );
  }
  const voters = members.filter(({ isLearner }) => !isLearner);
  const count = voters.filter(({ id }) => given.has(id)).length;
  const needed = Math.floor(voters.length / 2) + 1;
  if (count >= needed) return newest;
  const names = voters.map(({ id, name }) => name || formatId(id)).sort();
  throw new BackupError(
    `need the data directories of at least ${needed} of the members ${names.join(', ')}, but got ${count}: the others may have newer writes`,
  );
}

function isNewer({ last: a }: EtcdFinalState, { last: b }: EtcdFinalState): boolean {
  return a.term > b.term || (a.term === b.term && a.index > b.index);
}
