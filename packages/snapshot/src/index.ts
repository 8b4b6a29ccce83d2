export { type BoltBucket, BoltError, BoltFile } from './bbolt/bolt-file.ts';
export { type BoltRow, isBoltFile } from './bbolt/format.ts';
export { type BoltLayout, PagePacker } from './bbolt/page-packer.ts';
export { SnapshotWriter } from './snapshot-writer.ts';
