import { MemoryBackendFactory } from '@quorate/backend';
import { MemoryDisk, SeededRandom } from '@quorate/base';
import {
  type RetiredData,
  readDiscoveryFile,
  readSeatFile,
  readText,
  replaceFile,
  writeSeatFile,
} from '@quorate/formation';
import type { Runtime } from '@quorate/server';
import { expect, test } from 'vitest';
import { finishRetirement, retire } from './retirement.ts';

const seat = { clusterId: 7n, memberId: 1n, incarnation: 11n, epoch: 50, members: [] };

async function addMember({ disk, backends }: Runtime, log: string): Promise<void> {
  await disk.makeDirectory('wal');
  for (const name of ['wal/1.wal', 'wal/2.wal']) await replaceFile(disk, name, log);
  await disk.syncDirectory('wal');
  await (await backends.open('db')).close();
  await writeSeatFile(disk, seat);
}

function emptyRuntime(seed: number): Runtime & { disk: MemoryDisk } {
  return { disk: new MemoryDisk(), backends: new MemoryBackendFactory(), random: new SeededRandom(seed) } as never;
}

function retireAs(runtime: Runtime, retiredData: RetiredData): Promise<void> {
  return retire(runtime, 'wal', { clusterId: 7n, epoch: 50, retiredData });
}

test('a power failure at any step leaves the data either in place or set aside, and whole', async () => {
  for (let steps = 0, isDone = false; !isDone; steps++) {
    const runtime = emptyRuntime(steps);
    const { disk, backends, random } = runtime;
    await addMember(runtime, 'log');
    let left = steps;
    const failing = new Proxy(disk, {
      get: (target, name: 'exists') =>
        left-- > 0 ? target[name].bind(target) : () => Promise.reject(new Error('off')),
    });
    isDone = await retireAs({ ...runtime, disk: failing }, 'superseded').then(
      () => true,
      () => false,
    );
    disk.crash(random);
    await finishRetirement(runtime, 'wal');

    const record = await readDiscoveryFile(disk);
    const suffix = record === undefined ? '' : '.superseded';
    const logs = await Promise.all([1, 2].map((i) => readText(disk, `wal${suffix}/${i}.wal`)));
    expect([logs, await backends.exists(`db${suffix}`)]).toEqual([['log', 'log'], true]);
    expect([await backends.exists('db'), record?.epoch, await readSeatFile(disk, seat)]).toEqual(
      record === undefined ? [true, undefined, seat] : [false, 50, undefined],
    );
  }
});

test('keeps one copy of each kind, so that a replacement never overwrites superseded data', async () => {
  const runtime = emptyRuntime(1);
  for (const [i, data] of (['superseded', 'keep', 'keep', 'delete'] as const).entries()) {
    await addMember(runtime, `log ${i}`);
    await retireAs(runtime, data);
  }
  const logs = [...runtime.disk.contents()].filter(([path]) => path.endsWith('1.wal'));
  expect(Object.fromEntries(logs.map(([path, bytes]) => [path, String(bytes)]))).toEqual({
    'wal.superseded/1.wal': 'log 0',
    'wal.replaced/1.wal': 'log 2',
  });
});
