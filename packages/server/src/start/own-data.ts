/**
 * Refuses to start a member on another member's data, as when the wrong volume is mounted; on that
 * of another cluster: `join.ts`. It would take the other's identity and votes, and the cluster
 * would wait for the member that is missing.
 */
import { formatId, type MemberId } from '@quorate/base';
import type { Member } from '@quorate/proto';
import { StartError } from '../common/start-error.ts';
import type { MemberConfig } from '../config.ts';

/** The defaults of `--name` and `--initial-advertise-peer-urls` do not tell members apart. */
const defaultName = 'default';
const defaultPeerUrl = 'http://localhost:2380';

/**
 * Throws StartError when the settings are those of another one of `members` than `memberId`, whose
 * data these are. One that was renamed or has moved keeps at least the other of the two, or has a
 * name and address that nobody else has.
 */
export function mustBeOwnData(config: MemberConfig, members: readonly Member[], memberId: MemberId): void {
  const { name, initialCluster, forceNewCluster } = config;
  const urls = initialCluster.find((founder) => founder.name === name)?.peerUrls ?? [];
  const isMeant = (member: Member): boolean =>
    (name !== defaultName && member.name === name) ||
    member.peerURLs.some((url) => url !== defaultPeerUrl && urls.includes(url));
  const owner = members.find(({ id }) => id === memberId);
  // After a disaster, any member's data may go on anywhere.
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
