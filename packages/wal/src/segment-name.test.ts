import { CorruptionError, type LogFields, MemoryDisk, silentLogger } from '@quorate/base';
import { describe, expect, test } from 'vitest';
import { hasSegments, listSegments, segmentName } from './segment-name.ts';

const corruption = (file: string, reason: string): CorruptionError => new CorruptionError('wal', reason, { file });

async function listOf(names: readonly string[], logger = silentLogger): Promise<string[]> {
  const disk = new MemoryDisk();
  for (const name of names) await disk.create(`wal/${name}`);
  return (await listSegments({ disk, directory: 'wal', logger }, corruption)).map(({ name }) => name);
}

const name = (sequence: number, firstIndex: number): string => segmentName(sequence, firstIndex).name;

test('names segments like etcd: sequence and first index as 16 hex digits each', () => {
  expect(name(10, 2 ** 53 - 1)).toBe('000000000000000a-001fffffffffffff.wal');
});

test('lists segments in sequence order from any starting sequence', async () => {
  expect(await listOf([name(11, 1), name(10, 300), name(9, 200)])).toEqual([name(9, 200), name(10, 300), name(11, 1)]);
});

test('silently ignores temporary and torn-tail files', async () => {
  const logged: string[] = [];
  const logger = { ...silentLogger, warn: (message: string) => logged.push(message) };
  expect(await listOf([name(0, 1), `${name(0, 1)}.torn`, `${name(1, 5)}.tmp`, 'spare.tmp'], logger)).toEqual([
    name(0, 1),
  ]);
  expect(logged).toEqual([]);
});

test('ignores unknown files and logs a warning', async () => {
  const logged: (LogFields | undefined)[] = [];
  const logger = { ...silentLogger, warn: (_: string, fields?: LogFields) => logged.push(fields) };
  expect(await listOf(['lost+found', name(0, 1), 'a.txt'], logger)).toEqual([name(0, 1)]);
  expect(logged).toEqual([{ file: 'wal/a.txt' }, { file: 'wal/lost+found' }]);
});

describe('rejected:', () => {
  for (const [what, names] of Object.entries({
    'a short name': ['1-1.wal'],
    'uppercase digits': [name(10, 1).replace('a', 'A')],
    'a prefix before the name': [`copy-${name(0, 1)}`],
    'non-hex digits': [name(0, 1).replace('1', 'g')],
    'two segments with the same sequence': [name(3, 1), name(3, 2)],
    'a gap in the sequence': [name(3, 1), name(5, 2)],
  })) {
    test(what, async () => {
      await expect(listOf(names)).rejects.toThrow(CorruptionError);
    });
  }
});

test('any .wal file counts as a log, but a temporary file does not', () => {
  expect(hasSegments(['lost+found', 'spare.tmp', `${name(0, 1)}.tmp`])).toBe(false);
  expect(hasSegments([name(0, 1)])).toBe(true);
  expect(hasSegments(['1-1.wal'])).toBe(true);
});
