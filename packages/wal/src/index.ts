export { crc, crc32c } from './crc.ts';
export { readWalMetadata } from './log-reader.ts';
export {
  segmentSizeDefault,
  type WalLocation,
  type WalMetadata,
  type WalOptions,
  type WalRecoveryBounds,
} from './options.ts';
export { verifyWal, type WalReport, type WalSegmentReport } from './verify.ts';
export { Wal, type WalRecovery } from './wal.ts';
export type { WriteStats } from './write-latency.ts';
