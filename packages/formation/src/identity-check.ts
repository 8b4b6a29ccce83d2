/**
 * Detects a member that starts on the data directory of another member of the same cluster, for
 * example after the wrong volume was mounted. It would assume that member's identity and votes, and
 * the cluster would keep waiting for the intended member.
 */
import { formatId, type MemberId } from '@quorate/base';
import type { Member } from '@quorate/proto';
import { standalonePeerUrl } from './formation-config.ts';
import type { StartSettings } from './start-settings.ts';

/** The default of `--name`, like the default peer URL, does not identify a member. */
const defaultName = 'default';

/**
 * Returns an explanation if the settings identify a member other than `memberId`, the data's owner.
 * A renamed or moved member passes if it keeps its name or its address, or if no other member uses
 * either.
 */
export function identityMismatch(
  settings: StartSettings,
  members: readonly Member[],
  memberId: MemberId,
): string | undefined {
  const { name, initialCluster, forceNewCluster } = settings;
  const urls = initialCluster.find((initialMember) => initialMember.name === name)?.peerUrls ?? [];
  const isMeant = (member: Member): boolean =>
    (name !== defaultName && member.name === name) ||
    member.peerURLs.some((url) => url !== standalonePeerUrl && urls.includes(url));
  const owner = members.find(({ id }) => id === memberId);
  // Disaster recovery may use any member's data on any host.
  if (owner === undefined || isMeant(owner) || forceNewCluster) return undefined;
  const meant = members.find(isMeant);
  if (meant === undefined) return undefined;
  const other = meant.name || name;
  return (
    `the data directory holds the data of member ${nameOf(owner)}, but this member is started as ${other}, which is ` +
    `member ${formatId(meant.id)} of the same cluster: use the data directory of ${other}`
  );
}

function nameOf({ name, id, peerURLs }: Member): string {
  return `${name || peerURLs.join()} (${formatId(id)})`;
}
