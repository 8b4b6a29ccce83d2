/**
 * Refuses to start a member on the data directory of another member of the same cluster, for
 * example after the wrong volume was mounted. It would assume that member's identity and votes, and
 * the cluster would keep waiting for the intended member.
 */
import { formatId, type MemberId } from '@quorate/base';
import type { Member } from '@quorate/proto';
import { StartError } from '../common/start-error.ts';
import type { MemberConfig } from '../config.ts';
import { standalonePeerUrl } from '../discovery/lineage.ts';

/** The default of `--name`, like the default peer URL, does not identify a member. */
const defaultName = 'default';

/**
 * Throws StartError if the settings identify a member other than `memberId`, the owner of the data.
 * A renamed or moved member passes if it keeps its name or its address, or if no other member uses
 * either.
 */
export function assertOwnIdentity(config: MemberConfig, members: readonly Member[], memberId: MemberId): void {
  const { name, initialCluster, forceNewCluster } = config;
  const urls = initialCluster.find((initialMember) => initialMember.name === name)?.peerUrls ?? [];
  const isMeant = (member: Member): boolean =>
    (name !== defaultName && member.name === name) ||
    member.peerURLs.some((url) => url !== standalonePeerUrl && urls.includes(url));
  const owner = members.find(({ id }) => id === memberId);
  // Disaster recovery may use any member's data on any host.
  if (owner === undefined || isMeant(owner) || forceNewCluster) return;
  const meant = members.find(isMeant);
  if (meant === undefined) return;
  const other = meant.name || name;
  throw new StartError(
    `the data directory holds the data of member ${nameOf(owner)}, but this member is started as ${other}, which is ` +
      `member ${formatId(meant.id)} of the same cluster: use the data directory of ${other}`,
  );
}

function nameOf({ name, id, peerURLs }: Member): string {
  return `${name || peerURLs.join()} (${formatId(id)})`;
}
