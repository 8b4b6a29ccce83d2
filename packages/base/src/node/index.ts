export { backgroundClock, hostClock, nodeClock } from './clock.ts';
export { discard } from './discard.ts';
export { processDiskReads, processMajorFaults } from './disk-reads.ts';
export { withNodeImmediates } from './immediates.ts';
export { inheritOwner } from './inherit-owner.ts';
export { memoryLimitBytes, memoryUse } from './memory-limit.ts';
export { DirectoryReplacedError, type DirectoryStatus, PinnedDirectory } from './pinned-directory.ts';
export { readAsync } from './read.ts';
export { syncOpen, syncPath } from './sync.ts';
