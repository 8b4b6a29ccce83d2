/** Writes bbolt files in memory, for tests. */
import { invariant, type Key } from '@quorate/base';
import { BoltWriter } from '../bolt-writer.ts';
import { PagePacker } from '../page-packer.ts';

/** Maps bucket names to their rows. */
export type Content = Readonly<Record<Key, Readonly<Record<Key, Buffer>>>>;

export function ascending<T>(record: Readonly<Record<string, T>>): [string, T][] {
  return Object.entries(record).sort(([a], [b]) => (a < b ? -1 : 1));
}

export function boltFileOf(content: Content): Buffer {
  const packer = new PagePacker();
  for (const [name, rows] of ascending(content)) {
    packer.beginBucket(name);
    for (const [key, value] of ascending(rows)) packer.add(key, value.length);
  }
  const writer = new BoltWriter(packer.finish());
  const written: Buffer[] = [];
  for (const [name, rows] of ascending(content)) {
    writer.beginBucket(name);
    for (const [key, value] of ascending(rows)) {
      writer.add(key, value);
      written.push(...writer.take());
    }
  }
  writer.finish();
  const bytes = Buffer.concat([...written, ...writer.take()]);
  invariant(bytes.length === writer.sizeBytes, 'file size differs from the layout');
  return bytes;
}
