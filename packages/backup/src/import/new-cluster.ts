/** Derives the members of the new cluster from those of the imported etcd cluster. */
import { StartError } from '@quorate/server';
import {
  type InitialCluster,
  type InitialClusterFlags,
  initialMembers,
  parseMembers,
} from '../restore/initial-cluster.ts';
import type { EtcdCluster } from './import-etcd.ts';

/**
 * Returns the membership of the etcd cluster, overridden by the non-empty flags in `given`.
 * Learners stay learners. Throws StartError if a needed value is in neither.
 */
export function initialClusterFromEtcd(old: EtcdCluster, given: InitialClusterFlags): InitialCluster {
  const flags = flagsOfEtcd(old, given);
  const members = initialMembers(flags);
  const learners = new Set(old.members.filter(({ isLearner }) => isLearner).map(({ name }) => name));
  const hasVoter = members.some(({ name }) => !learners.has(name));
  // A cluster of only learners needs voters, so promote them.
  if (!hasVoter) return { name: flags.name, members };
  return { name: flags.name, members: members.map((one) => ({ ...one, isLearner: learners.has(one.name) })) };
}

function flagsOfEtcd({ memberId, members }: EtcdCluster, given: InitialClusterFlags): InitialClusterFlags {
  const own = members.find(({ id }) => id === memberId);
  const name = given.name || own?.name || '';
  if (name === '') throw new StartError("etcd's data does not contain the name of this member: set --name");
  const old = members.flatMap((member) => member.peerUrls.map((url) => `${member.name}=${url}`));
  const initialCluster = given.initialCluster || old.join(',');
  const names = new Set(members.map((member) => member.name));
  if (given.initialCluster === '' && (old.length === 0 || names.has('') || names.size < members.length)) {
    throw new StartError("etcd's data does not contain a unique name for each member: set --initial-cluster");
  }
  const urls = parseMembers(initialCluster).find((member) => member.name === name)?.peerUrls ?? [];
  return { name, initialCluster, advertisePeerUrls: given.advertisePeerUrls || urls.join(',') };
}
