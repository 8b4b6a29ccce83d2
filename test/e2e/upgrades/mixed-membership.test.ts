/** Concurrent membership changes in a cluster that mixes the first release with the current one. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '@quorate/base';
import { needs } from '@quorate/base/testing';
import { open, type Quorate } from 'quorate';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../support/ports.ts';
import { releasedOpen } from '../../support/upgrades/released.ts';

const openOld = await releasedOpen('bbf8609');

test.each(['old', 'new'])(
  'no change is dropped while the leader is %s',
  needs('the git history', openOld !== undefined),
  async (version) => {
    const directory = mkdtempSync(join(tmpdir(), 'quorate-mixed-'));
    const urls = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`);
    const cluster = { members: Object.fromEntries(urls.map((url, at) => [`m${at}`, url])) };
    const start = (at: number): Promise<Quorate> => {
      const isOld = (at === 0) === (version === 'old');
      const name = `m${at}`;
      return (isOld ? openOld! : open)({ name, dataDir: join(directory, name), cluster, logger: silentLogger });
    };
    const members = await Promise.all([0, 1, 2].map(start));
    onTestFinished(async () => {
      for (const member of members.toReversed()) await member.close();
      rmSync(directory, { recursive: true });
    });
    const { leader } = await members[0]!.maintenance.status();
    await members.find(({ memberId }) => memberId === leader)!.maintenance.moveLeader(members[0]!.memberId);

    // New URLs would reopen the connections, which may lose a proposal.
    const update = ({ cluster, memberId }: Quorate, at: number): Promise<unknown> =>
      cluster.memberUpdate(memberId, [urls[at]!]);
    for (let round = 0; round < 5; round++) {
      const outcomes = await Promise.allSettled(members.map(update));
      expect(outcomes).toMatchObject(members.map(() => ({ status: 'fulfilled' })));
    }
  },
);
