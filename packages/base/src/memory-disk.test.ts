import { expect, test } from 'vitest';
import { MemoryDisk } from './memory-disk.ts';
import { SeededRandom } from './random.ts';

async function afterCrash(seed: number, prepare: (disk: MemoryDisk) => Promise<void>): Promise<Map<string, Buffer>> {
  const disk = new MemoryDisk();
  await prepare(disk);
  disk.crash(new SeededRandom(seed));
  return disk.contents();
}

const seeds = Array.from({ length: 40 }, (_, i) => i);

test('a file survives any crash once it and its directory are synced', async () => {
  for (const seed of seeds) {
    const contents = await afterCrash(seed, async (disk) => {
      const file = await disk.create('d/a');
      await file.write(0, Buffer.from('kept'));
      await file.sync();
      await disk.syncDirectory('d');
      await file.write(4, Buffer.from('more'));
    });
    expect(contents.get('d/a')?.subarray(0, 4).toString()).toBe('kept');
  }
});

test('a crash leaves an unsynced sector with either its old or its new content', async () => {
  const seen = new Set<string>();
  for (const seed of seeds) {
    const contents = await afterCrash(seed, async (disk) => {
      const file = await disk.create('a');
      await file.write(0, Buffer.alloc(1024, 'o'));
      await file.sync();
      await disk.syncDirectory('');
      await file.write(0, Buffer.alloc(1024, 'n'));
    });
    const bytes = contents.get('a')!;
    seen.add(`${String.fromCharCode(bytes[0]!)}${String.fromCharCode(bytes[512]!)}`);
    expect(new Set(bytes.subarray(0, 512)).size).toBe(1);
  }
  expect([...seen].sort()).toEqual(['nn', 'no', 'on', 'oo']);
});

test('a crash tears a sector in smaller units on request, and keeps its synced bytes', async () => {
  const seen = new Set<string>();
  for (const seed of seeds) {
    const disk = new MemoryDisk();
    const file = await disk.create('a');
    await file.writeAndSync(0, [Buffer.from('kept....')]);
    await disk.syncDirectory('');
    await file.write(4, Buffer.from('aabb'));
    disk.crash(new SeededRandom(seed), 2);
    seen.add(disk.contents().get('a')!.toString());
  }
  expect([...seen].sort()).toEqual(['kept....', 'kept..bb', 'keptaa..', 'keptaabb']);
});

test('a crash may keep only the first sectors of an append', async () => {
  const sizes = new Set<number>();
  for (const seed of seeds) {
    const contents = await afterCrash(seed, async (disk) => {
      const file = await disk.create('a');
      await file.writeAndSync(0, [Buffer.alloc(100)]);
      await disk.syncDirectory('');
      await file.write(100, Buffer.alloc(900));
    });
    sizes.add(contents.get('a')!.length);
  }
  expect(sizes).toEqual(new Set([100, 512, 1_000]));
});

test('a crash may undo an unsynced create, rename or remove', async () => {
  const created = new Set<boolean>();
  const removed = new Set<boolean>();
  for (const seed of seeds) {
    const contents = await afterCrash(seed, async (disk) => {
      await disk.create('old');
      await disk.syncDirectory('');
      await disk.create('new');
      await disk.remove('old');
    });
    created.add(contents.has('new'));
    removed.add(!contents.has('old'));
  }
  expect(created.size).toBe(2);
  expect(removed.size).toBe(2);
});

test.each([[['d/b']], [['e/b']], [['d/b', 'e/c']]])(
  'a crash leaves a file that moves to %j one name',
  async (paths) => {
    const outcomes = new Set<string>();
    for (const seed of seeds) {
      const contents = await afterCrash(seed, async (disk) => {
        await disk.create('d/a');
        await disk.syncDirectory('d');
        for (const [i, path] of paths.entries()) await disk.rename(paths[i - 1] ?? 'd/a', path);
      });
      outcomes.add([...contents.keys()].join());
    }
    expect(outcomes).toEqual(new Set(['d/a', paths.at(-1)]));
  },
);

test('crashes are deterministic for a given random sequence', async () => {
  const prepare = async (disk: MemoryDisk): Promise<void> => {
    for (let i = 0; i < 8; i++) await (await disk.create(`f${i}`)).write(0, Buffer.alloc(2000, i + 1));
  };
  expect(await afterCrash(7, prepare)).toEqual(await afterCrash(7, prepare));
});

test('truncated data does not reappear when the file grows again', async () => {
  for (const seed of seeds) {
    const contents = await afterCrash(seed, async (disk) => {
      const file = await disk.create('a');
      await file.write(0, Buffer.alloc(2048, 'o'));
      await file.sync();
      await disk.syncDirectory('');
      await file.truncate(100);
      await file.truncate(2048);
      expect(await file.read(0, 4096)).toEqual(Buffer.concat([Buffer.alloc(100, 'o'), Buffer.alloc(1948)]));
      await file.sync();
    });
    expect(contents.get('a')).toEqual(Buffer.concat([Buffer.alloc(100, 'o'), Buffer.alloc(1948)]));
  }
});

test('gaps between writes read as zeros', async () => {
  const disk = new MemoryDisk();
  const file = await disk.create('a');
  const expected = Buffer.alloc(5_010);
  for (let at = 0; at < 5_000; at += 50) {
    await file.write(at, Buffer.from([1, 2, 3, at % 251]));
    expected.set([1, 2, 3, at % 251], at);
  }
  await file.write(5_000, Buffer.alloc(10));
  expect(disk.contents().get('a')).toEqual(expected);
  expect(await file.size()).toBe(5_010);
});

test("both '' and '.' sync the root directory", async () => {
  for (const root of ['', '.']) {
    for (const seed of seeds) {
      const contents = await afterCrash(seed, async (disk) => {
        await disk.create('a');
        await disk.syncDirectory(root);
      });
      expect(contents.has('a')).toBe(true);
    }
  }
});

test('a later sync does not make the sectors durable that a failed one has discarded', async () => {
  const seen = new Set<string>();
  for (const seed of seeds) {
    const disk = new MemoryDisk();
    const file = await disk.create('a');
    await file.writeAndSync(0, [Buffer.from('old')]);
    await disk.syncDirectory('');
    await file.write(0, Buffer.from('new'));
    MemoryDisk.discardUnsynced(file, new SeededRandom(seed));
    await file.sync();
    const cached = disk.contents().get('a');
    disk.crash(new SeededRandom(seed));
    seen.add(`${cached} cached, ${disk.contents().get('a')} stored`);
  }
  expect([...seen].sort()).toEqual(['new cached, new stored', 'new cached, old stored', 'old cached, old stored']);
});
