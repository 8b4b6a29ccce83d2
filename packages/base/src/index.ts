export { type AbortSources, unlessAborted, withSignal } from './abort.ts';
export { plainAddress } from './addresses.ts';
export { debugAssert, enableDebugAsserts, invariant, unreachable } from './assert.ts';
export { Deferred, isThenable, microtask } from './async.ts';
export { type Backoff, backoffDelayMs } from './backoff.ts';
export { binarySearch } from './binary-search.ts';
export { brand } from './brand.ts';
export { type Clock, nextTurn, sleep, type Timer, unreferenced } from './clock.ts';
export {
  type CrashPointName,
  type CrashPoints,
  crashPointNames,
  noCrashPoints,
  SimulatedCrash,
} from './crash-point.ts';
export { decodeText, markedEncoding } from './decode-text.ts';
export { type Disk, type DiskFile, isMacMetadata, isSyncUnsupported, joinPath } from './disk.ts';
export { closestName, editDistance } from './edit-distance.ts';
export {
  CorruptionError,
  FatalError,
  isDiskFull,
  type LogFields,
  StorageError,
  type StorageSubject,
  type StorageVerb,
  UnsupportedError,
} from './errors.ts';
export { escapeControls, escapeOutsideFrames } from './escape-controls.ts';
export { Fifo } from './fifo.ts';
export {
  type CommandLinePart,
  commandLineParts,
  type FlagDialect,
  type FlagSyntax,
  type FlagValues,
  flagName,
} from './flags.ts';
export { type DiskRetry, FullDiskRetry, fullDiskBackoff, noDiskRetry, withDiskRetry } from './full-disk-retry.ts';
export { DurationError, parseGoDuration } from './go-duration.ts';
export { parseGoDigits } from './go-number.ts';
export { Heap } from './heap.ts';
export {
  type ClusterId,
  formatId,
  type LeaseId,
  type MemberId,
  noLease,
  noMember,
  parseId,
} from './ids.ts';
export { type Key, keyFromBytes, keyToBytes, prefixEnd } from './keys.ts';
export { lockOrder } from './lock-order.ts';
export { MemoryDisk } from './memory-disk.ts';
export { openSslReason } from './openssl.ts';
export { type Problem, Problems } from './problems.ts';
export { type Random, randomId, SeededRandom } from './random.ts';
export { type ScopedMeter, scopedMeter } from './scoped-meter.ts';
export { finishSteps, type Steps } from './steps.ts';
export {
  type Counter,
  exponentialBuckets,
  type Gauge,
  type Histogram,
  type Logger,
  type Meter,
  type MetricSpec,
  type NestLogger,
  silentLogger,
  silentMeter,
} from './telemetry.ts';
export { IdTable, type Numbered } from './v8/id-table.ts';
export { KeyMap } from './v8/key-map.ts';
export { TransientMap, TransientSet } from './v8/transient.ts';
export { ownVersion } from './version.ts';
export { Wakeup } from './wakeup.ts';
