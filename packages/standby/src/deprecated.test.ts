/** The names of earlier versions keep working, and stored data and JSON keep their field names. */
import { expect, test } from 'vitest';
import {
  parseStandbySettings,
  StandbyAdmin,
  type StandbyChange,
  StandbyFleet,
  StandbyMember,
  StandbyOperationError,
  StandbyOrderError,
  StandbyStop,
  standbyDefaults,
} from './index.ts';
import { changedSettings, readSettings } from './settings.ts';
import { World } from './testing/world.ts';

test.each([
  ['failback', 'takeBack', 'true', true],
  ['failbackDelay', 'takeBackDelay', '5', 5],
  ['colocation', 'beside', 'db', ['db']],
  ['antiAffinity', 'apart', 'db', ['db']],
  ['spread', 'fewest', 'db,web', ['db', 'web']],
] as const)('%s is stored as %s, and accepted under both names', (name, alias, text, value) => {
  for (const given of [name, alias]) {
    const changes = parseStandbySettings({ [given]: text });
    expect(changes).toEqual({ [given]: value });
    const stored = changedSettings(undefined, changes);
    expect(JSON.parse(stored)).toEqual({ [alias]: value });
    expect(readSettings(Buffer.from(stored))[name]).toEqual(value);
  }
  expect(standbyDefaults[name]).toBe(standbyDefaults[alias]);
});

test('a copy of the settings can be updated under either name', async () => {
  const world = new World();
  const admin = new StandbyAdmin(world.line().client, 'g');
  const first = await world.during(admin.set({ ...standbyDefaults, failback: true }));
  const second = await world.during(admin.set({ ...first, takeBack: false }));
  expect([first.failback, first.takeBack, second.failback, second.takeBack]).toEqual([true, true, false, false]);
  expect(JSON.stringify((await world.during(admin.status())).settings)).toBe(
    '{"actives":1,"failoverDelay":10,"takeBack":false,"takeBackDelay":30,"maintenance":false,"realm":"","drained":[],"beside":[],"apart":[],"after":[],"fewest":[]}',
  );
});

test.each([
  ['acquire', 'servesSubrealms', 'certificateExpiresAt'],
  ['take', 'servesBelow', 'certificateEndsAt'],
] as const)('a member supports %s(), %s and %s', async (acquire, subrealms, expiry) => {
  const world = new World();
  const { client } = world.line();
  await world.during(new StandbyAdmin(client, 'g').set({ realm: 'eu/berlin' }));
  const changes: StandbyChange[] = [];
  const options = { name: 'a', realm: 'eu', [subrealms]: true, [expiry]: new Date('2100-01-01') };
  const member = new StandbyMember(client, 'g', { ...options, onRole: (change) => changes.push(change) });
  await world.during(member[acquire]());

  expect([changes[0]!.reason, changes[0]!.why]).toEqual(['joined the group', 'joined the group']);
  const { kvs } = await world.during(client.kv.get('standby/g/known/a'));
  expect(JSON.parse(String(kvs[0]!.value))).toMatchObject({
    servesBelow: true,
    certificateEndsAt: '2100-01-01T00:00:00.000Z',
  });
  const { groups, machines } = await world.during(new StandbyFleet(client).overview());
  expect(groups[0]!.problems).toMatchObject([{ text: 'no standby is available' }]);
  for (const summary of [groups[0]!, machines[0]!]) {
    expect(summary.troubles).toBe(summary.problems);
    expect(JSON.stringify(summary)).not.toContain('problems');
  }
});

test('errors keep their class, name and fields', () => {
  expect(new StandbyOperationError('failed')).toBeInstanceOf(StandbyOrderError);
  expect(new StandbyOperationError('failed').name).toBe('StandbyOrderError');
  expect(new StandbyStop('drain')).toMatchObject({ reason: 'drain', why: 'drain' });
});
