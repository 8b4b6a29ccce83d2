import { Member } from '@quorate/proto';
import { type InitialMember, type MemberConfig, memberDefaults } from '@quorate/server';
import { expect, test } from 'vitest';
import { identityMismatch } from './identity-check.ts';

const urlOf = (name: string): string => `http://${name}:2380`;
const members = ['m1', 'm2', 'm3'].map((name, i) =>
  Member.create({ id: BigInt(i + 1), name, peerURLs: [urlOf(name)] }),
);
const initialMembers = members.map(({ name, peerURLs }): InitialMember => ({ name, peerUrls: peerURLs }));

/** Starts a member on the data directory of m3. */
function start(name: string, more: Partial<MemberConfig> = {}, list: readonly Member[] = members): string | undefined {
  const config = { ...memberDefaults, name, initialCluster: initialMembers, advertiseClientUrls: [], ...more };
  return identityMismatch(config, list, 3n);
}

test("names the owner when a member starts on another member's data directory", () => {
  expect(start('m2')).toBe(
    'the data directory holds the data of member m3 (3), but this member is started as m2, which is member 2 of the same ' +
      'cluster: use the data directory of m2',
  );
});

test('identifies the member by its address when names are inconclusive', () => {
  const nameless = members.map((member) => ({ ...member, name: '' }));
  expect(start('m2', {}, nameless)).toContain('holds the data of member http://m3:2380 (3)');
  const lone = [{ name: 'default', peerUrls: [urlOf('m2')] }];
  expect(start('default', { initialCluster: lone })).toContain('started as m2, which is member 2');
});

const alone = (name: string, url: string): Partial<MemberConfig> => ({ initialCluster: [{ name, peerUrls: [url] }] });

test.each<[string, string, Partial<MemberConfig>]>([
  ['its own settings', 'm3', {}],
  ['another name', 'new', alone('new', urlOf('m3'))],
  ['a new name that is not in the initial cluster', 'new', {}],
  ['another address', 'm3', alone('m3', 'http://new:2380')],
  ["another member's previous address", 'm3', alone('m3', urlOf('m2'))],
  ["another member's name at its own address", 'm2', alone('m2', urlOf('m3'))],
  ['another name and address', 'new', alone('new', 'http://new:2380')],
  ['another name and --force-new-cluster', 'm2', { forceNewCluster: true }],
])('a member may start with %s', (_what, name, more) => {
  expect(start(name, more)).toBeUndefined();
});

test('does not confuse a member that has default settings with one that was bootstrapped with defaults', () => {
  const first = Member.create({ id: 1n, name: 'default', peerURLs: ['http://localhost:2380'] });
  expect(start('default', alone('default', 'http://localhost:2380'), [first, ...members.slice(1)])).toBeUndefined();
});

test('allows a member that is not yet in its own store to start', () => {
  expect(start('m2', {}, members.slice(0, 2))).toBeUndefined();
});
