import { MemoryDisk } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { type AgreementView, readDiscoveryFile, writeDiscoveryFile } from '@quorate/formation';
import { BootstrapPeer, BootstrapProposal, BootstrapState } from '@quorate/proto';
import { settingNamesOf } from '@quorate/server';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { InitialVoters } from './initial-voters.ts';

function peer(name: string): BootstrapPeer {
  return BootstrapPeer.create({ name, peerUrls: [`http://${name}:2380`], incarnation: BigInt(name.charCodeAt(0)) });
}

/** The view of `own` among the one-letter names in `group`, with `changes` by name. */
function viewOf(own: string, group: string, changes: Record<string, Partial<BootstrapState>> = {}): AgreementView {
  const seen = [...group].map((name) => peer(name).incarnation);
  const stateOf = (name: string) => ({
    ...BootstrapState.create({ expected: 3, seen, ...changes[name] }),
    own: peer(name),
  });
  const others = [...group].filter((name) => name !== own).map(stateOf);
  return { own: stateOf(own), others, promised: undefined, blockers: [], names: settingNamesOf({}) };
}

function promisedNames(voters: InitialVoters, view: AgreementView): string | undefined {
  const step = voters.nextStep(view);
  return step.at === 'promise' ? step.promised.founding.founders.map(({ name }) => name).join('') : undefined;
}

test('only the lowest name proposes, and it selects the three lowest', () => {
  const lists = [...'abcdef'].map((own) => promisedNames(new InitialVoters(new ManualClock()), viewOf(own, 'abcdef')));
  expect(lists).toEqual(['abc', undefined, undefined, undefined, undefined, undefined]);
});

/** Returns what each of `names` proposes if they are in `zones`, where a space stands for none. */
function proposalsIn(names: string, zones: string): (string | undefined)[] {
  const zoned = <State extends { own?: BootstrapPeer | undefined }>(state: State): State => ({
    ...state,
    own: { ...state.own!, zone: zones[names.indexOf(state.own!.name)]!.trim() },
  });
  return [...names].map((name) => {
    const view = viewOf(name, names);
    return promisedNames(new InitialVoters(new ManualClock()), {
      ...view,
      own: zoned(view.own),
      others: view.others.map(zoned),
    });
  });
}

test.each([
  ['xxyyzz', 'ace'],
  ['xxxxxy', 'abf'],
  ['  xxyz', 'ace'],
])('replicas in the zones "%s" bootstrap with %s', (zones, expected) => {
  expect(proposalsIn('abcdef', zones)[0]).toBe(expected);
});

test('in any zones, only the lowest name proposes', () => {
  const anyZones = fc.array(fc.constantFrom(...'xyz '), { minLength: 6, maxLength: 6 });
  fc.assert(
    fc.property(anyZones, (zones) => {
      const proposals = proposalsIn('abcdef', zones.join(''));
      expect(proposals).toEqual([expect.stringMatching(/^a..$/), ...Array(5).fill(undefined)]);
    }),
  );
});

test('a replica that selects by name adopts a list that was selected by zone', () => {
  const changes = { a: { promise: BootstrapProposal.create({ round: 1, founders: [...'ace'].map(peer) }) } };
  const lists = [...'bcdef'].map((own) =>
    promisedNames(new InitialVoters(new ManualClock()), viewOf(own, 'abcdef', changes)),
  );
  expect(lists).toEqual([undefined, 'ace', undefined, 'ace', undefined]);
});

test('proposes nothing until every replica has seen the proposer', () => {
  const view = viewOf('a', 'abcdef', { d: { seen: [...'def'].map((name) => peer(name).incarnation) } });
  expect(promisedNames(new InitialVoters(new ManualClock()), view)).toBeUndefined();
});

test('replicas with lower names that start later defer to a promised list', () => {
  const changes = { d: { promise: BootstrapProposal.create({ round: 1, founders: [...'def'].map(peer) }) } };
  const lists = [...'abcef'].map((own) =>
    promisedNames(new InitialVoters(new ManualClock()), viewOf(own, 'abcdef', changes)),
  );
  expect(lists).toEqual([undefined, undefined, undefined, 'def', 'def']);
});

test('proposes nothing for 30 seconds after other replicas have become unreachable', () => {
  const clock = new ManualClock();
  const voters = new InitialVoters(clock);
  voters.nextStep(viewOf('d', 'abcdef'));
  expect(promisedNames(voters, viewOf('d', 'def'))).toBeUndefined();
  clock.advance(30_001);
  expect(promisedNames(voters, viewOf('d', 'def'))).toBe('def');
});

test('still waits for the replicas that it met before a restart', async () => {
  const [clock, disk] = [new ManualClock(), new MemoryDisk()];
  const met = [...'abc'].map(peer).map(({ name, peerUrls }) => ({ name, peerUrls }));
  await writeDiscoveryFile(disk, { incarnation: 1n, met });
  const voters = new InitialVoters(clock, (await readDiscoveryFile(disk))!.met);
  expect(voters.recentlySeen).toEqual(met);
  expect(promisedNames(voters, viewOf('d', 'def'))).toBeUndefined();
  clock.advance(30_001);
  expect(promisedNames(voters, viewOf('d', 'def'))).toBe('def');
});
