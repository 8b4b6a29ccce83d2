/**
 * Asks the others when a member starts: one without data, whether the cluster runs already,
 * whether the flags fit it, and under which id it is to join; one with data, whether they are of
 * the same cluster. A wrongly started member gets an error, and nothing is changed anywhere. The
 * texts are etcd's where etcd has them (server/etcdserver/bootstrap.go, cluster_util.go).
 */

import { isAtLeast, release } from '@quorate/apply';
import { type ClusterId, formatId } from '@quorate/base';
import type { PeerMember } from '@quorate/proto';
import { type SettingNames, settingNamesOf } from '../common/setting-names.ts';
import { StartError } from '../common/start-error.ts';
import type { InitialMember, MemberConfig } from '../config.ts';
import { expulsion } from '../membership/peer-admission.ts';
import type { PeerIdentity, RemoteInfo } from '../peers/peer-transport.ts';
import { Refusal } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';

type Identity = Pick<PeerIdentity, 'clusterId' | 'memberId'>;

/**
 * How long the others have to answer, in milliseconds: an operator should not wait for a mistake to
 * be named.
 */
const answerLimitMs = 1_000;

/**
 * Finds the cluster to join and this member's id in it: the answers of the running members must
 * match `--initial-cluster`. Rejects with StartError when no member answers, when the two do not
 * fit, and when the member ran before with other data.
 */
export async function findCluster(config: MemberConfig, runtime: Runtime): Promise<Identity> {
  const names = settingNamesOf(runtime);
  const own = mustHaveOwn(config);
  const reasons: string[] = [];
  const answers = await askOthers(config, runtime, reasons);
  const newest = answers.reduce<Answer | undefined>(
    (best, answer) => (best === undefined || answer.info.appliedIndex > best.info.appliedIndex ? answer : best),
    undefined,
  );
  if (newest === undefined) {
    throw new StartError(
      'cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs; start a member ' +
        `of the cluster first, or check the URLs of ${names.initialCluster} (${reasons.join('; ')})`,
    );
  }
  const stranger = answers.find(({ info }) => info.clusterId !== newest.info.clusterId);
  if (stranger !== undefined) {
    throw new StartError(
      `${newest.url} belongs to cluster ${formatId(newest.info.clusterId)} and ${stranger.url} to ` +
        `${formatId(stranger.info.clusterId)}: ${names.initialCluster} names members of different clusters`,
    );
  }
  const { clusterId, members, neededVersion } = newest.info;
  const { version } = runtime.release ?? release;
  if (!isAtLeast(version, neededVersion)) {
    throw new StartError(
      `the cluster needs ${names.program} ${neededVersion} or later, but this is ${version}: upgrade this member`,
    );
  }
  validate(config.initialCluster, newest.info, names);
  const record = members.find((member) => sameUrls(member.peerUrls, own.peerUrls))!;
  if (record.incarnation !== 0n) throw expulsion(record.id, Refusal.otherIncarnation, names);
  return { clusterId, memberId: record.id };
}

/**
 * Whether this member may found its cluster with the others: not when they run already and knew it
 * with other data, or without it, and not when they are of another cluster. Those that do not
 * answer may be about to be started, too. Rejects with StartError.
 */
export async function checkOthersBeforeFounding(config: MemberConfig, runtime: Runtime, own: Identity): Promise<void> {
  const names = settingNamesOf(runtime);
  for (const { url, info } of await askOthers(config, runtime)) {
    if (info.clusterId !== own.clusterId) throw otherCluster(url, info.clusterId, own.clusterId, names);
    const record = info.members.find((member) => member.id === own.memberId);
    if (record !== undefined && record.incarnation !== 0n)
      throw expulsion(own.memberId, Refusal.otherIncarnation, names);
    const isFounded = info.appliedIndex > config.initialCluster.length;
    if (record === undefined && isFounded) throw expulsion(own.memberId, Refusal.removed, names);
  }
}

/**
 * Checks whether a member with data may start with these flags: not when they name members of
 * another cluster, and none of its own, as when the flags of one member are given with the
 * directory of another. Flags may be older than the cluster, so only answers count. Rejects with
 * StartError.
 */
export async function checkOthersBeforeRestart(config: MemberConfig, runtime: Runtime, own: Identity): Promise<void> {
  const names = settingNamesOf(runtime);
  const answers = await askOthers(config, runtime);
  const stranger = answers.find(({ info }) => info.clusterId !== own.clusterId);
  if (stranger === undefined || answers.some(({ info }) => info.clusterId === own.clusterId)) return;
  throw new StartError(
    `cluster ID mismatch: the data directory belongs to member ${formatId(own.memberId)} of cluster ${formatId(own.clusterId)}, ` +
      `but ${stranger.url} belongs to cluster ${formatId(stranger.info.clusterId)}; give this member its own ${names.dataDir}, or the ` +
      `${names.initialCluster} of its cluster. If both were imported from etcd, their logs ended at different entries: import all members together`,
  );
}

/**
 * Refuses a member that was removed while it was away, so long ago that those whom it knows are
 * gone as well: they could not tell it. `appliedIndex`: where its own list of members has it.
 * Rejects with StartError.
 */
export async function checkStillMember(
  runtime: Runtime,
  { clusterId, memberId, appliedIndex }: Identity & { readonly appliedIndex: number },
): Promise<void> {
  const names = settingNamesOf(runtime);
  const urls = await runtime.findPeers?.().catch(() => []);
  for (const { info } of await askAt(urls ?? [], runtime)) {
    const isLater = info.clusterId === clusterId && info.appliedIndex >= appliedIndex && info.members.length > 0;
    if (isLater && !info.members.some(({ id }) => id === memberId)) throw expulsion(memberId, Refusal.removed, names);
  }
}

/** The entry of this member in `--initial-cluster`. Throws StartError. */
export function mustHaveOwn(config: MemberConfig): InitialMember {
  const own = config.initialCluster.find((member) => member.name === config.name);
  if (own === undefined) {
    throw new StartError(`couldn't find local name "${config.name}" in the initial cluster configuration`);
  }
  return own;
}

interface Answer {
  readonly url: string;
  readonly info: RemoteInfo;
}

/** Adds to `reasons` why members do not answer. */
function askOthers(config: MemberConfig, runtime: Runtime, reasons: string[] = []): Promise<Answer[]> {
  const others = config.initialCluster.filter((member) => member.name !== config.name);
  return askAt(
    others.flatMap((member) => member.peerUrls),
    runtime,
    reasons,
  );
}

async function askAt(urls: readonly string[], runtime: Runtime, reasons: string[] = []): Promise<Answer[]> {
  const ask = (url: string): Promise<Answer | undefined> =>
    runtime.peers.fetchInfo(url, answerLimitMs).then(
      (info) => ({ url, info }),
      (error: unknown) => {
        const reason = error instanceof Error ? error.message : String(error);
        reasons.push(`${url}: ${reason}`);
        runtime.logger.debug('failed to fetch cluster information from a member', { url, reason });
        return undefined;
      },
    );
  const answers = await Promise.all(urls.map(ask));
  return answers.filter((answer) => answer !== undefined);
}

function otherCluster(url: string, theirs: ClusterId, ours: ClusterId, names: SettingNames): StartError {
  return new StartError(
    `cluster ID mismatch: ${url} belongs to cluster ${formatId(theirs)}, but the ${names.settings} of this member describe cluster ${formatId(ours)}. ` +
      `${names.initialCluster} and ${names.initialClusterToken} must be the same on all initial members; a member that joins a running ` +
      `cluster is added with ${names.memberAdd} and started with ${names.existingState}`,
  );
}

/** The flags must name exactly the running members, by their peer URLs. Throws StartError. */
function validate(given: readonly InitialMember[], { clusterId, members }: RemoteInfo, names: SettingNames): void {
  const fail = (reason: string): never => {
    throw new StartError(
      `error validating peerURLs ${describe(clusterId, members)}: ${reason}; ${names.initialCluster} must name the members as ` +
        `${names.memberList} shows them, this one included, after ${names.memberAdd}`,
    );
  };
  if (members.length !== given.length) fail('member count is unequal');
  for (const member of members) {
    if (given.some((one) => sameUrls(one.peerUrls, member.peerUrls))) continue;
    fail(`PeerURLs: no match found for existing member (${formatId(member.id)}, [${member.peerUrls.join(' ')}])`);
  }
}

function sameUrls(a: readonly string[], b: readonly string[]): boolean {
  return [...a].sort().join() === [...b].sort().join();
}

/** As Go prints etcd's list of members. */
function describe(clusterId: ClusterId, members: readonly PeerMember[]): string {
  const list = members.map(
    ({ id, name, peerUrls, clientUrls, isLearner }) =>
      `&{ID:${formatId(id)} RaftAttributes:{PeerURLs:[${peerUrls.join(' ')}] IsLearner:${isLearner}} ` +
      `Attributes:{Name:${name} ClientURLs:[${clientUrls.join(' ')}]}}`,
  );
  return `{ClusterID:${formatId(clusterId)} Members:[${list.join(' ')}] RemovedMemberIDs:[]}`;
}
