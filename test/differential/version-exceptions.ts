/**
 * Lists the operations and fields that are not compared when the reference etcd is older than the
 * version that kvd follows (3.7). Each is documented in docs/differences.md.
 */
import { AlarmRequestAlarmAction, AlarmType } from '@quorate/proto';
import type { EtcdInstallation } from '../support/servers/etcd-process.ts';
import type { InnerOp, Operation } from './operations.ts';

/** Exceptions to the comparison for one etcd version. */
export interface VersionExceptions {
  /** Fields that this etcd version does not have, as `Message.field`. */
  readonly unknownFields: ReadonlySet<string>;
  /** Returns a canned response for an operation that must not be sent to etcd, or undefined. */
  cannedResponse(operation: Operation): string | undefined;
  /** Whether a delete at exactly the compaction revision remains visible to watches and hashes. */
  readonly keepsDeletions: boolean;
  /** Returns whether to skip an operation because it would make the two stores diverge. */
  skips(operation: Operation): boolean;
  /** Normalizes a response by removing the parts that depend on the server version. */
  normalize(operation: Operation, response: string): string;
}

const since36 = [
  'HashKVResponse.hash_revision',
  'StatusResponse.storageVersion',
  'StatusResponse.dbSizeQuota',
  'StatusResponse.downgradeInfo',
];

const since35 = ['AlarmResponse.header'];

/** Errors that a transaction is checked for when it is applied. */
const faultsOfTxn =
  /^\d+ etcdserver: (?:key not found|requested lease not found|mvcc: required revision (?:has been compacted|is a future revision))$/;

/** Matches the lease field in a formatted key-value pair. */
const leaseWithoutValue = /(?<=version: \d+), lease: [^,}]+/g;

const sortOrderMax = 2;
const sortTargetMax = 4;

export function exceptionsFor({ minor }: EtcdInstallation): VersionExceptions {
  const is36 = minor !== '3.4' && minor !== '3.5';
  const is37 = is36 && minor !== '3.6';
  return {
    unknownFields: new Set([
      ...(is36 ? [] : since36),
      ...(is37 ? [] : ['StatusResponse.storageVersion']),
      ...(minor === '3.4' ? since35 : []),
    ]),
    // etcd keeps these deletes since 3.5.16.
    keepsDeletions: minor !== '3.4',
    skips: (operation) => minor === '3.4' && isBeyond34(operation),
    cannedResponse: (operation) =>
      !is36 && hasUnknownSort(operation) ? '3 etcdserver: invalid sort option' : undefined,
    normalize: (operation, response) => {
      // If several operations are invalid, etcd before 3.7 reports the error of a different one.
      if (!is37) return operation.kind === 'txn' ? response.replace(faultsOfTxn, 'rejected') : response;
      return hasKeysOnly(operation) ? response.replace(leaseWithoutValue, '') : response;
    },
  };
}

/** Adds the exceptions for a kvd that serves through grpc-js, which words two rejections itself. */
export function withGrpcJs(exceptions: VersionExceptions): VersionExceptions {
  return {
    ...exceptions,
    normalize: (operation, response) =>
      operation.kind === 'unknown method'
        ? response.replace(/ .*/, '')
        : exceptions
            .normalize(operation, response)
            .replace(/^8 Received (message larger than max \(\d+) vs /, '8 grpc: received $1 vs. '),
  };
}

/**
 * Detects an invalid sort option, which makes etcd before 3.6 panic. Other errors in the request
 * take precedence.
 */
function hasUnknownSort(op: Operation | InnerOp): boolean {
  if (op.kind === 'txn') return op.success.some(hasUnknownSort);
  if (op.kind !== 'range' || op.key === '') return false;
  const { sortOrder, sortTarget } = op;
  return sortOrder < 0 || sortOrder > sortOrderMax || sortTarget < 0 || sortTarget > sortTargetMax;
}

/** Detects keys-only ranges, for which etcd 3.7 and later do not look up leases. */
function hasKeysOnly(op: Operation | InnerOp): boolean {
  if (op.kind === 'txn') return [...op.success, ...op.failure].some(hasKeysOnly);
  return op.kind === 'range' && op.keysOnly;
}

/**
 * Detects operations that etcd 3.4 handles differently. It accepts a watch at a negative revision,
 * sends progress responses ahead of the events they cover, raises alarms of type NONE (which can
 * make it panic), and returns a different status for a path without a method name.
 */
function isBeyond34(op: Operation): boolean {
  if (op.kind === 'watch') return op.start.at === 'absolute' && op.start.revision < 0;
  if (op.kind === 'alarm') return op.action !== AlarmRequestAlarmAction.GET && op.alarm === AlarmType.NONE;
  return op.kind === 'progress' || (op.kind === 'unknown method' && op.path === '/nothing');
}
