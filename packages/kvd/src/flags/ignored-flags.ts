/**
 * Flags that kvd accepts and ignores: those of etcd 3.4 to 3.6 that it does not implement, and one
 * of its own first release. Unit files, manifests and images carry them along, mostly with values
 * that ask for what kvd does anyway. A value that asks for something else is refused with the
 * reason.
 */
import { FlagValueError, parseBool } from './go-values.ts';

interface IgnoredFlag {
  /** The values that can be ignored; every value when there is no list. */
  readonly values?: readonly string[];
  /** May stand alone, meaning true. */
  readonly isBoolean?: boolean;
  /** Said when another value is refused. */
  readonly why?: string;
}

/** Nothing here depends on it. */
const idle: IgnoredFlag = {};

const onlyOff = (why: string): IgnoredFlag => ({ values: ['false'], isBoolean: true, why });
const onlyEmpty = (why: string): IgnoredFlag => ({ values: [''], why });

const noDiscovery = onlyEmpty('use --discovery-srv or --initial-cluster');
const noTracing = 'distributed tracing is not implemented';

const ignoredFlags: Readonly<Record<string, IgnoredFlag>> = {
  'backend-bbolt-freelist-type': idle,
  'bootstrap-defrag-threshold-megabytes': { values: ['0'], why: 'use kvctl defrag, which works while the member is serving' },
  'client-cert-file': idle,
  'client-key-file': idle,
  debug: onlyOff('use --log-level=debug'),
  discovery: noDiscovery,
  'discovery-cacert': idle,
  'discovery-cert': idle,
  'discovery-dial-timeout': idle,
  'discovery-endpoints': noDiscovery,
  'discovery-fallback': idle,
  'discovery-insecure-skip-tls-verify': { isBoolean: true },
  'discovery-insecure-transport': { isBoolean: true },
  'discovery-keepalive-time': idle,
  'discovery-keepalive-timeout': idle,
  'discovery-key': idle,
  'discovery-password': idle,
  'discovery-proxy': noDiscovery,
  'discovery-request-timeout': idle,
  'discovery-token': noDiscovery,
  'discovery-user': idle,
  'distributed-tracing-address': idle,
  'distributed-tracing-instance-id': idle,
  'distributed-tracing-sampling-rate': idle,
  'distributed-tracing-service-name': idle,
  'downgrade-check-time': idle,
  'enable-distributed-tracing': onlyOff(noTracing),
  'enable-lease-checkpoint-persist': { isBoolean: true },
  // A feature of Go; etcd's sample of a config file turns it on.
  'enable-pprof': { isBoolean: true },
  // Set from old habit, by those who use the API v3.
  'enable-v2': { isBoolean: true },
  'enable-v2v3': onlyEmpty('only the v3 API is implemented'),
  'log-package-levels': idle,
  logger: { values: ['zap'], why: 'logs always use the zap format' },
  'max-snapshots': idle,
  'max-wals': idle,
  'memory-mlock': onlyOff('memory locking is not implemented'),
  proxy: { values: ['off'], why: 'proxy mode is not implemented' },
  'proxy-dial-timeout': idle,
  'proxy-failure-wait': idle,
  'proxy-read-timeout': idle,
  'proxy-refresh-interval': idle,
  'proxy-write-timeout': idle,
  'raft-read-timeout': idle,
  'raft-write-timeout': idle,
  // Clients are served in one way; 0.1.0 had two.
  'rpc-transport': { values: ['h2', 'grpc-js'], why: 'valid values are h2 and grpc-js, and neither has an effect' },
  'socket-reuse-address': { isBoolean: true },
  // k3s always sets it. Ports stay exclusive, so a second listener fails visibly.
  'socket-reuse-port': { isBoolean: true },
  'stop-grpc-service-on-defrag': { isBoolean: true },
  'txn-mode-write-with-shared-buffer': { isBoolean: true },
  // Every write is synced, whatever is asked for.
  'unsafe-no-fsync': { isBoolean: true },
  'v2-deprecation': idle,
  'warning-unary-request-duration': idle,
};

/** Their names, without those that begin with `experimental-`, which most of them have too. */
export const ignoredFlagNames: readonly string[] = Object.keys(ignoredFlags);

export function isIgnoredFlag(name: string): boolean {
  return flagOf(name) !== undefined;
}

export function isBooleanIgnoredFlag(name: string): boolean {
  return flagOf(name)?.isBoolean === true;
}

/** Checks that `value` can be ignored. Throws FlagValueError with the reason when it cannot. */
export function checkIgnoredFlag(name: string, value: string): void {
  const { values, isBoolean, why } = flagOf(name)!;
  const text = isBoolean === true ? String(parseBool(value)) : value;
  if (values !== undefined && !values.includes(text)) throw new FlagValueError(`not supported: ${why}`);
}

function flagOf(name: string): IgnoredFlag | undefined {
  const plain = name.replace(/^experimental-/, '');
  return Object.hasOwn(ignoredFlags, plain) ? ignoredFlags[plain] : undefined;
}
