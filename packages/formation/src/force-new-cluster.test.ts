import { SeededRandom, silentLogger } from '@quorate/base';
import { ConfState, Entry } from '@quorate/proto';
import type { OpenLog } from '@quorate/server';
import { expect, test } from 'vitest';
import { forceNewCluster } from './force-new-cluster.ts';

test.each([
  { own: 7, snapshot: 3, entryTerms: [5], forced: 8 },
  { own: 2, snapshot: 3, entryTerms: [5], forced: 6 },
  { own: 2, snapshot: 3, entryTerms: [], forced: 4 },
])('starts term $forced, above that of the member and of its log', async ({ own, snapshot, entryTerms, forced }) => {
  const { entries, hardState } = await forceNewCluster({
    memberId: 1n,
    epoch: 2,
    previousEpoch: 1,
    logger: silentLogger,
    random: new SeededRandom(1),
    wal: { append: () => {}, sync: () => Promise.resolve() } as unknown as OpenLog['wal'],
    logStart: { index: 10, term: snapshot },
    entries: entryTerms.map((term, i) => Entry.create({ index: 11 + i, term })),
    hardState: { term: own, vote: 0n, commit: 10 },
    confState: ConfState.create({ voters: [1n, 2n] }),
    appliedIndex: 10,
  });
  expect([hardState.term, entries.at(-1)!.term]).toEqual([forced, forced]);
});
