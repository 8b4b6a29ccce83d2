export { type BoltBucket, BoltError, BoltFile } from './bbolt/bolt-file.ts';
export { BoltWriter } from './bbolt/bolt-writer.ts';
export { type BoltRow, isBoltFile } from './bbolt/format.ts';
export { type BoltLayout, PagePacker } from './bbolt/page-packer.ts';
