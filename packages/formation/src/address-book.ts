/**
 * Decides which peer URLs in the member list a member may dial and publish. A copy of a fleet's
 * directory inherits the addresses of the original, and must not use them. docs/internals/fleet.md
 * explains the rules.
 */
import { formatId, type MemberId } from '@quorate/base';
import type { MemberParts } from '@quorate/server';
import { ownUrlsOf } from './discover.ts';
import { standalonePeerUrl } from './formation-config.ts';
import { addressOf, originOf } from './join-rules.ts';
import type { FoundReplica } from './peer-search.ts';
import { isFleet } from './start-settings.ts';

interface ListedMember {
  readonly id: MemberId;
  readonly peerUrls: readonly string[];
}

export type AddressBookOptions = Pick<MemberParts, 'config' | 'memberId' | 'live' | 'consensus' | 'connectPeers'>;

export class AddressBook {
  readonly #options: AddressBookOptions;
  readonly #own: ListedMember;
  /** The members that `join` has led to in the last search, and where they are. */
  #found: readonly ListedMember[] = [];
  /** The index from which the list of a forced cluster has none of the former members. */
  readonly #forcedIndex: number;

  constructor(options: AddressBookOptions) {
    const { config, memberId, consensus } = options;
    this.#options = options;
    this.#own = { id: memberId, peerUrls: ownUrlsOf(config) };
    this.#forcedIndex = config.forceNewCluster ? consensus.rawNode.committedIndex : 0;
  }

  /** Whether the applied member list is known to have no address of another site. */
  get isTrusted(): boolean {
    const { config, live } = this.#options;
    const members = live.current?.members.records() ?? [];
    if (!isFleet(config)) return live.appliedIndex >= this.#forcedIndex || members.length === 1;
    return [this.#own, ...this.#found].some((member) => isListedAt(member, members));
  }

  /** Returns those of a member's listed URLs that may be used. */
  usableUrls(listed: readonly string[]): string[] {
    if (this.isTrusted)
      return isFleet(this.#options.config) ? listed.filter((url) => !isPlaceholder(url)) : [...listed];
    // Peers recognize a standalone store by this URL.
    const isAlone = this.#options.live.current?.members.records().length === 1;
    return isAlone && listed.join() === standalonePeerUrl ? [...listed] : [];
  }

  /** Takes the other members of this cluster that a search has found. */
  update(members: readonly FoundReplica[]): void {
    const wasTrusted = this.isTrusted;
    const listed = members.filter(({ isListed }) => isListed);
    if (listed.length === 0) return;
    this.#found = listed.map(locationOf);
    if (this.isTrusted && !wasTrusted) this.#options.connectPeers();
  }
}

/** Returns the members with an address in the list of `peer`, if `join` led to it and the list has it where it is. */
export function trustedMembersOf(peer: FoundReplica): ListedMember[] {
  if (!peer.isListed || !isListedAt(locationOf(peer), peer.members)) return [];
  return peer.members.filter(({ peerUrls }) => !peerUrls.every(isPlaceholder));
}

/** Whether `members` has `member` at one of its addresses. */
export function isListedAt({ id, peerUrls }: ListedMember, members: readonly ListedMember[]): boolean {
  const addresses = peerUrls.map(addressOf);
  return members.some((one) => one.id === id && one.peerUrls.some((url) => addresses.includes(addressOf(url))));
}

/** Returns unique URLs for a member that is not known to be at its listed address. */
export function placeholderUrls({ id, peerUrls }: ListedMember): string[] {
  return peerUrls.map((url) => `${originOf(url)}/moved-${formatId(id)}`);
}

export function isPlaceholder(url: string): boolean {
  return url.includes('/moved-', originOf(url).length);
}

function locationOf({ memberId: id, url, advertisedUrls = [] }: FoundReplica): ListedMember {
  return { id, peerUrls: [url, ...advertisedUrls] };
}
