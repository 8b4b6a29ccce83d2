/** Concurrent membership changes in a cluster that mixes the first release with the current one. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '@quorate/base';
import { open, type Quorate } from 'quorate';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../support/ports.ts';
import { releasedOpen } from '../support/released.ts';

const openOld = await releasedOpen('bbf8609');

test.skipIf(openOld === undefined).each(['old', 'new'])(
  'no change is dropped while the leader is %s',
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
      await Promise.all(members.map((member) => member.close()));
      rmSync(directory, { recursive: true });
    });
    const { leader } = await members[0]!.maintenance.status();
    await members.find(({ memberId }) => memberId === leader)!.maintenance.moveLeader(members[0]!.memberId);

    const urlsOf = (at: number, round: number): string[] =>
      [urls[at]!, urls[at]!.replace('127.0.0.1', 'localhost')].slice(0, 2 - (round % 2));
    for (let round = 0; round < 5; round++) {
      await Promise.all(members.map((one, at) => one.cluster.memberUpdate(one.memberId, urlsOf(at, round))));
    }
    const { members: listed } = await members[0]!.cluster.memberList();
    expect(listed.map(({ peerURLs }) => peerURLs).sort()).toEqual([0, 1, 2].map((at) => urlsOf(at, 4)).sort());
  },
);
