import { MemoryBackendFactory } from '@quorate/backend';
import { MemoryDisk, sleep } from '@quorate/base';
import { kvService } from '@quorate/proto';
import { expect, test } from 'vitest';
import { type MemberConfig, memberDefaults } from '../config.ts';
import { manualMember } from '../testing/manual-member.ts';

const mebibyte = 1024 * 1024;
const config: MemberConfig = {
  ...memberDefaults,
  name: 'm1',
  initialCluster: [{ name: 'm1', peerUrls: ['http://m1'] }],
  advertiseClientUrls: [],
};

test('pauses applying while backend commits are far behind, and resumes when the commit finishes', async () => {
  let held: (() => void)[] | undefined;
  const stores = new MemoryBackendFactory({ schedule: (_, run) => void (held?.push(run) ?? queueMicrotask(run)) });
  const { clock, failures, start, until } = manualMember(config, stores, new MemoryDisk());
  const member = await start();
  await until(member.published());
  held = [];
  const value = Buffer.alloc(mebibyte);
  let responded = 0;
  const writing = (async () => {
    for (; responded < 140; responded++) {
      await member.local.unary(kvService.methods.put, { key: Buffer.from(`key ${responded}`), value });
    }
  })();
  await until(sleep(clock, 2_000));
  expect(Math.floor(member.state.backend.stagedBytes / mebibyte)).toBe(128);
  expect(responded).toBeLessThan(140);
  const waiting = held;
  held = undefined;
  for (const run of waiting) run();
  await until(writing);
  await until(member.stop());
  expect(failures).toEqual([]);
});
