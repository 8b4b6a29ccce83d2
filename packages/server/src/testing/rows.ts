/** Builds key bucket rows for tests that do not depend on their content. */
import type { Key } from '@quorate/base';
import { crc32c } from '@quorate/wal';

/** Returns the stored form of `record` under `key`: a checksum followed by the record. */
export function storedRow(key: Key, record: Buffer): Buffer {
  const row = Buffer.concat([Buffer.alloc(4), record]);
  row.writeUInt32BE(crc32c(record, crc32c(Buffer.from(key, 'latin1'), 0)) >>> 0, 0);
  return row;
}
