import { BootstrapPeer, type BootstrapState } from '@quorate/proto';
import { kvdSettingNames as names } from '@quorate/server';
import { expect, test } from 'vitest';
import { type AgreementStep, nextStep, type Promised } from './agreement.ts';

interface Machine {
  readonly own: BootstrapPeer;
  promised?: Promised | undefined;
  /** Has a static initial cluster, and so accepts no unique cluster ID. */
  isStatic?: boolean;
}

function machine(name: string, incarnation: bigint): Machine {
  return { own: BootstrapPeer.create({ name, peerUrls: [`http://${name}:2380`], incarnation }) };
}

/** The state that a member reports when all members of `group` can reach each other. */
function stateOf(
  { own, promised, isStatic = false }: Machine,
  group: readonly Machine[],
  expected = 3,
): BootstrapState & { own: BootstrapPeer } {
  const seen = group.map((one) => one.own.incarnation);
  return {
    own,
    expected,
    token: 't',
    seen,
    promise: promised?.founding,
    acceptsUniqueClusterId: !isStatic,
    clusterId: 0n,
    knownUrls: [],
    epoch: 0,
  };
}

function stepOf(self: Machine, group: readonly Machine[], blockers: readonly string[] = []): AgreementStep {
  const others = group.filter((one) => one !== self).map((one) => stateOf(one, group));
  return nextStep({ own: stateOf(self, group), promised: self.promised, others, blockers, names });
}

/**
 * Steps the members in turn until all bootstrap. Returns their member lists or reasons for waiting.
 */
function settle(group: readonly Machine[]): string[] {
  for (let round = 0; ; round++) {
    const steps = group.map((one) => {
      const step = stepOf(one, group);
      if (step.at === 'promise') one.promised = step.promised;
      return step;
    });
    if (steps.some(({ at }) => at === 'promise') && round < 10) continue;
    return steps.map((step) => {
      if (step.at === 'found')
        return step.founding.founders.map(({ name, incarnation }) => `${name}@${incarnation}`).join(' ');
      return step.at === 'wait' ? step.reason : 'the promises do not converge';
    });
  }
}

const three = (): [Machine, Machine, Machine] => [machine('b', 2n), machine('a', 1n), machine('c', 3n)];

test('fully connected members bootstrap one cluster with the same member list', () => {
  expect(settle(three())).toEqual(Array(3).fill('a@1 b@2 c@3'));
});

test('only the member with the lowest name proposes', () => {
  const [b, a, c] = three();
  expect([b, a, c].map((one) => stepOf(one, [b, a, c]).at)).toEqual(['wait', 'promise', 'wait']);
});

test.each<[string, (group: Machine[]) => AgreementStep]>([
  ['2 of 3 members found: a, b', ([b, a]) => stepOf(a!, [b!, a!])],
  ['4 of 3 members found: a, b, c, d: more than expected', (all) => stepOf(all[1]!, [...all, machine('d', 4n)])],
  [
    '3 of 3 members found: a, b, c; cannot reach http://old:2380',
    (all) => stepOf(all[1]!, all, ['cannot reach http://old:2380']),
  ],
  [
    '3 of 3 members found: a, a, b; two members have the name a: give each its own --name',
    ([b, a]) => stepOf(a!, [b!, a!, machine('a', 9n)]),
  ],
  [
    '3 of 3 members found: a, b, c; c cannot reach all of them yet',
    ([b, a, c]) => {
      const others = [stateOf(b!, [b!, a!, c!]), stateOf(c!, [a!, c!])];
      return nextStep({ own: stateOf(a!, [b!, a!, c!]), promised: undefined, others, blockers: [], names });
    },
  ],
  [
    '3 of 3 members found: a, b, c; b expects 5 members: start all members with the same settings',
    ([b, a, c]) => {
      const others = [stateOf(b!, [b!, a!, c!], 5), stateOf(c!, [b!, a!, c!])];
      return nextStep({ own: stateOf(a!, [b!, a!, c!]), promised: undefined, others, blockers: [], names });
    },
  ],
])('waits and reports the reason: %s', (reason, step) => {
  expect(step(three())).toEqual({ at: 'wait', reason });
});

test('accepts one of three members again after it loses its disk before bootstrap', () => {
  const [b, a, c] = three();
  for (const one of [a, b]) {
    const step = stepOf(one, [b, a, c]);
    if (step.at === 'promise') one.promised = step.promised;
  }
  expect(b.promised?.founding.round).toBe(1);
  const again = machine('c', 33n);
  expect(settle([b, a, again])).toEqual(Array(3).fill('a@1 b@2 c@33'));
  expect(a.promised).toMatchObject({ founding: { round: 2 }, givenUp: [3n] });
  // Rejects the abandoned disk, and a second disk loss: the two lost disks could have formed a
  // quorum.
  expect(stepOf(a, [b, a, c])).toMatchObject({ at: 'wait', reason: expect.stringContaining('already agreed') });
  expect(stepOf(a, [machine('b', 22n), a, again])).toMatchObject({
    at: 'wait',
    reason: expect.stringContaining('already agreed'),
  });
});

test('never bootstraps with differently named members after making a promise', () => {
  const [b, a, c] = three();
  settle([b, a, c]);
  const others = [a, machine('d', 4n), machine('e', 5n)];
  expect(settle(others)).toEqual([expect.stringContaining('already agreed'), ...Array(2).fill(expect.any(String))]);
  expect(a.promised?.founding.founders.map(({ name }) => name)).toEqual(['a', 'b', 'c']);
});

test('bootstraps after seeing all promises, even if the other members are gone', () => {
  const [b, a, c] = three();
  settle([b, a, c]);
  expect(stepOf(b, [b, a, c], ['cannot reach http://d:2380'])).toMatchObject({ at: 'found' });
  expect(stepOf(b, [b, a])).toMatchObject({ at: 'wait' });
});

test.each([
  { staticName: '', uniqueClusterId: true },
  { staticName: 'a', uniqueClusterId: false },
  { staticName: 'c', uniqueClusterId: false },
])(
  'the cluster ID is unique only if all members accept it (static member: $staticName)',
  ({ staticName, uniqueClusterId }) => {
    const group = three().map((one) => ({ ...one, isStatic: one.own.name === staticName }));
    settle(group);
    for (const one of group) expect(stepOf(one, group)).toMatchObject({ at: 'found', founding: { uniqueClusterId } });
  },
);

test('a change of settings during the agreement keeps the promised rule, which another member may have used', () => {
  const group = three();
  group[2].isStatic = true;
  settle(group);
  group[2].isStatic = false;
  const proposal = { round: 1, uniqueClusterId: false };
  for (const one of group) expect(stepOf(one, group)).toMatchObject({ at: 'found', founding: proposal });
});
