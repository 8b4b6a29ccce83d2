/** A standalone member whose disk is full, although it reports free space. */
import { MemoryBackendFactory } from '@quorate/backend';
import { MemoryDisk, StorageError, sleep } from '@quorate/base';
import { kvService } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { type MemberConfig, memberDefaults } from '../config.ts';
import type { Member } from '../member.ts';
import { manualMember } from '../testing/manual-member.ts';

const config: MemberConfig = {
  ...memberDefaults,
  name: 'm1',
  initialCluster: [{ name: 'm1', peerUrls: ['http://m1'] }],
  advertiseClientUrls: [],
  walSegmentBytes: 64 * 1024,
};
const full = new StorageError('wal', 'write', 'disk quota exceeded', {}, { code: 'EDQUOT' });

/** Starts a member with the key `before`. Its `writer` then finds the disk full, from the key `during` on. */
async function memberWithFull(writer: 'WAL' | 'store', limitsToDisk = true) {
  const volume = { isFull: false };
  const disk = new MemoryDisk();
  const create = disk.create.bind(disk);
  disk.create = async (path) => {
    const file = await create(path);
    const write = file.write.bind(file);
    file.write = (...args) => (volume.isFull && writer === 'WAL' ? Promise.reject(full) : write(...args));
    return file;
  };
  const stores = new MemoryBackendFactory({
    crash: {
      hit: (name) => {
        if (name === 'backendAfterCommitBeforeFlush' && volume.isFull && writer === 'store') throw full;
      },
    },
  });
  const host = manualMember(config, stores, disk, undefined, { limitsToDisk });
  const member = await host.start();
  await host.until(member.published());
  await host.until(put(member, 'before'));
  volume.isFull = true;
  const during = put(member, 'during');
  const pass = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 100) {
      host.clock.advance(99);
      await host.until(sleep(host.clock, 1));
    }
  };
  await pass(500);
  return { ...host, member, volume, during, pass };
}

function put(member: Member, key: string): Promise<string> {
  return member.local.unary(kvService.methods.put, { key: Buffer.from(key), value: Buffer.from(key) }).then(
    () => 'acknowledged',
    (error: { code: string }) => error.code,
  );
}

async function keysOf(member: Member): Promise<string[]> {
  const { kvs } = await member.local.unary(kvService.methods.range, { key: Buffer.of(0), rangeEnd: Buffer.of(0) });
  return kvs.map(({ key }) => key.toString());
}

describe.each([
  { writer: 'WAL', outcome: 'timeout', durableKeys: ['before'] },
  { writer: 'store', outcome: 'acknowledged', durableKeys: ['before', 'during'] },
] as const)('when its $writer finds no space', ({ writer, outcome, durableKeys }) => {
  test('serves linearizable reads, rejects writes immediately, stays live, and resumes', async () => {
    const { clock, during, failures, member, pass, until, volume } = await memberWithFull(writer);
    const startedMs = clock.nowMs();
    expect([await until(put(member, 'rejected')), await until(keysOf(member))]).toEqual(['noSpace', durableKeys]);
    expect(clock.nowMs() - startedMs).toBeLessThan(config.heartbeatMs);
    await pass(70_000);
    expect([await during, member.isStoreStalled, member.walWriteMs]).toEqual([outcome, false, 0]);
    expect(member.problems.current.map(({ message }) => message)).toEqual([
      'the disk is full, so this member rejects writes',
    ]);
    volume.isFull = false;
    await pass(2_100);
    expect(await until(put(member, 'later'))).toBe('acknowledged');
    expect(await until(keysOf(member))).toEqual(['before', 'during', 'later']);
    await pass(100);
    expect([member.problems.current, failures]).toEqual([[], []]);
  });

  test('stops, and restarts with every acknowledged write', async () => {
    const { failures, member, start, until, volume } = await memberWithFull(writer);
    await until(member.stop());
    volume.isFull = false;
    const restarted = await start();
    expect([await until(keysOf(restarted)), failures]).toEqual([durableKeys, []]);
  });

  test('fails if it is not embedded', async () => {
    const { failures } = await memberWithFull(writer, false);
    expect(failures).toEqual([full]);
  });
});
