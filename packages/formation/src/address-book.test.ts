import { memberDefaults } from '@quorate/server';
import { expect, test, vi } from 'vitest';
import { AddressBook, type AddressBookOptions, placeholderUrls, trustedMembersOf } from './address-book.ts';
import type { FoundReplica } from './peer-search.ts';

const urlsOf = (host: string): string[] => [`http://${host}:2380`];
const production = [1n, 2n, 3n].map((id) => ({ id, peerUrls: urlsOf(`prod${id}`) }));
const fleet = { discovery: { fleet: {} } };

/** Returns the book of member 1 at `host`, which has applied 5 of 9 committed entries. */
function bookAt(host: string, members = production, settings: object = fleet, connectPeers = () => {}): AddressBook {
  const config = { ...memberDefaults, name: 'a', initialCluster: [{ name: 'a', peerUrls: urlsOf(host) }], ...settings };
  const live = { appliedIndex: 5, current: { members: { records: () => members } } };
  const consensus = { rawNode: { committedIndex: 9 } };
  return new AddressBook({ config, memberId: 1n, live, consensus, connectPeers } as unknown as AddressBookOptions);
}

function second(host: string, isListed = true): FoundReplica {
  return { memberId: 2n, url: 'http://10.0.0.2:2380', advertisedUrls: urlsOf(host), isListed } as never;
}

const third = production[2]!;

test('a replica uses a member list only if that has it at its own address', () => {
  const replaying = production.slice(1);
  const books = [bookAt('prod1'), bookAt('staging1'), bookAt('prod2'), bookAt('prod1', replaying)];
  expect(books.map((book) => book.usableUrls(third.peerUrls))).toEqual([third.peerUrls, [], [], []]);
  expect(books[0]!.usableUrls(placeholderUrls(third))).toEqual([]);
});

test('a moved replica uses the list once join leads to a member at its listed address', () => {
  const connectPeers = vi.fn();
  const book = bookAt('elsewhere', production, fleet, connectPeers);
  for (const member of [second('staging2'), second('prod2', false)]) {
    book.update([member]);
    expect(book.isTrusted).toBe(false);
  }
  book.update([second('prod2')]);
  expect([book.usableUrls(third.peerUrls), connectPeers.mock.calls.length]).toEqual([third.peerUrls, 1]);
});

test("a peer's list is used only if join leads to that peer, at its listed address", () => {
  const members = [production[0]!, production[1]!, { ...third, peerUrls: placeholderUrls(third) }];
  const peers = [second('prod2'), second('prod2', false), second('staging2')];
  expect(peers.map((peer) => trustedMembersOf({ ...peer, members } as never))).toEqual([members.slice(0, 2), [], []]);
});

test('a member of a fixed cluster uses its list anywhere, except for the members that it is forced to remove', () => {
  const books = [{}, { forceNewCluster: true }].map((settings) => bookAt('elsewhere', production, settings));
  expect(books.map((book) => book.usableUrls(third.peerUrls))).toEqual([third.peerUrls, []]);
});
