/**
 * Programs written for an earlier release still compile and run. The type checker covers the
 * exported types, and these tests cover the runtime values and the deprecated aliases.
 */

import type * as current from '@quorate/quorate';
import { describe, expect, expectTypeOf, onTestFinished, test } from 'vitest';
import * as client from './exports/client.ts';
import * as quorate from './exports/quorate.ts';
import * as parts from './exports/recipes.ts';

describe.each(Object.entries({ quorate, 'quorate/client': client, recipes: parts }))('%s', (_, released) => {
  test('still exports every function, class and constant of earlier releases', () => {
    const names = Object.entries(released);
    expect(names.length).toBeGreaterThanOrEqual(10);
    expect(names.filter(([, value]) => value === undefined).map(([name]) => name)).toEqual([]);
  });
});

describe('JobCounts', () => {
  test('has exactly the four states as keys, each with a number', () => {
    expectTypeOf<keyof parts.JobCounts>().toEqualTypeOf<'ready' | 'delayed' | 'active' | 'dead'>();
    expectTypeOf<Record<parts.JobState, string>>().toExtend<Record<keyof parts.JobCounts, string>>();
    expectTypeOf<parts.JobCounts[keyof parts.JobCounts]>().toEqualTypeOf<number>();
  });

  test('can be the result of counts in a mock, a subclass and a caller', () => {
    class Subclass extends parts.Queue {
      override counts(): Promise<parts.JobCounts> {
        return super.counts();
      }
    }
    expectTypeOf<Subclass>().toExtend<parts.Queue>();
    expectTypeOf<{ counts(): Promise<parts.JobCounts> }>().toExtend<Pick<parts.Queue, 'counts'>>();
    expectTypeOf<parts.Queue['counts']>().returns.resolves.toExtend<parts.JobCounts>();
  });
});

describe('deprecated aliases', () => {
  test('renamed types are identical to their replacements', () => {
    type Put = current.ResponseWithHeader<current.PutResponse>;
    expectTypeOf<quorate.Answer<current.PutResponse>>().toEqualTypeOf<Put>();
    expectTypeOf<client.Answer<current.PutResponse>>().toEqualTypeOf<Put>();
    expectTypeOf<quorate.ClusterPlace>().toEqualTypeOf<current.ClusterOptions>();
    expectTypeOf<quorate.FormingOptions>().toEqualTypeOf<current.DiscoveryOptions>();
  });

  test('LeaseLostError.how and FatalError.facts match their replacements', () => {
    expect(new quorate.LeaseLostError(7n, 'gone')).toMatchObject({ kind: 'gone', how: 'gone' });
    const { context, facts } = new quorate.FatalError('failed', { file: 'a' });
    expect([context, facts]).toEqual([{ file: 'a' }, { file: 'a' }]);
  });

  test('an election resumes from Election.place', async () => {
    const db = await quorate.open({ inMemory: true });
    onTestFinished(() => db.close());
    const session = await quorate.Session.open(db);
    const election = new quorate.Election(session, 'leader');
    await election.campaign('a');
    const resumed = quorate.Election.resume(session, 'leader', election.place!);
    expect(resumed).toMatchObject({ isLeader: true, position: election.position });
  });

  test('accepts complete standby settings that use only the former names', async () => {
    const db = await quorate.open({ inMemory: true });
    onTestFinished(() => db.close());
    const settings: quorate.StandbySettings = {
      actives: 1,
      failoverDelay: 10,
      takeBack: true,
      takeBackDelay: 5,
      maintenance: false,
      realm: '',
      drained: [],
      beside: [],
      apart: [],
      after: [],
      fewest: [],
    };
    const stored = await new quorate.StandbyAdmin(db, 'group').set(settings);
    expect([stored.failback, stored.failbackDelay]).toEqual([true, 5]);
  });
});
