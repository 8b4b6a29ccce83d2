/**
 * Flags that kvd accepts and ignores: unimplemented flags of etcd 3.4 to 3.7, and one from kvd's
 * first release. Existing unit files, manifests and images set them. A value that is not safe to
 * ignore, or that etcd 3.7 no longer accepts, is rejected with a reason.
 */
import { FlagValueError, parseBool } from './go-values.ts';

interface IgnoredFlag {
  /** Values that are safe to ignore. If omitted, every value is. */
  readonly values?: readonly string[];
  /** Whether the flag can be given without a value, meaning true. */
  readonly isBoolean?: boolean;
  /** Reason shown when another value is rejected. */
  readonly why?: string;
}

/** A flag whose value never affects kvd. */
const anyValue: IgnoredFlag = {};

const onlyOff = (why: string): IgnoredFlag => ({ values: ['false'], isBoolean: true, why });
const onlyEmpty = (why: string): IgnoredFlag => ({ values: [''], why });

const noDiscovery = onlyEmpty('use --discovery-srv or --initial-cluster');

const ignoredFlags: Readonly<Record<string, IgnoredFlag>> = {
  'backend-bbolt-freelist-type': anyValue,
  'bootstrap-defrag-threshold-megabytes': anyValue,
  'client-cert-file': anyValue,
  'client-key-file': anyValue,
  debug: onlyOff('use --log-level=debug'),
  discovery: noDiscovery,
  'discovery-cacert': anyValue,
  'discovery-cert': anyValue,
  'discovery-dial-timeout': anyValue,
  'discovery-endpoints': noDiscovery,
  'discovery-fallback': anyValue,
  'discovery-insecure-skip-tls-verify': { isBoolean: true },
  'discovery-insecure-transport': { isBoolean: true },
  'discovery-keepalive-time': anyValue,
  'discovery-keepalive-timeout': anyValue,
  'discovery-key': anyValue,
  'discovery-password': anyValue,
  'discovery-proxy': noDiscovery,
  'discovery-request-timeout': anyValue,
  'discovery-token': noDiscovery,
  'discovery-user': anyValue,
  'distributed-tracing-address': anyValue,
  'distributed-tracing-instance-id': anyValue,
  'distributed-tracing-sampling-rate': anyValue,
  'distributed-tracing-service-name': anyValue,
  'downgrade-check-time': anyValue,
  'enable-distributed-tracing': { isBoolean: true },
  'enable-lease-checkpoint-persist': { isBoolean: true },
  // pprof is specific to Go, but etcd's sample config file enables it.
  'enable-pprof': { isBoolean: true },
  // Many deployments still set this although they use only the v3 API.
  'enable-v2': { isBoolean: true },
  'enable-v2v3': onlyEmpty('only the v3 API is implemented'),
  'log-package-levels': anyValue,
  logger: { values: ['zap'], why: 'logs always use the zap format' },
  'max-snapshots': anyValue,
  'max-wals': anyValue,
  'memory-mlock': { isBoolean: true },
  proxy: { values: ['off'], why: 'proxy mode is not implemented' },
  'proxy-dial-timeout': anyValue,
  'proxy-failure-wait': anyValue,
  'proxy-read-timeout': anyValue,
  'proxy-refresh-interval': anyValue,
  'proxy-write-timeout': anyValue,
  'raft-read-timeout': anyValue,
  'raft-write-timeout': anyValue,
  'socket-reuse-address': { isBoolean: true },
  // k3s always sets it. Ports stay exclusive, so a second listener fails visibly.
  'socket-reuse-port': { isBoolean: true },
  'stop-grpc-service-on-defrag': { isBoolean: true },
  'txn-mode-write-with-shared-buffer': { isBoolean: true },
  // Writes are always synced, regardless of this flag.
  'unsafe-no-fsync': { isBoolean: true },
  'v2-deprecation': anyValue,
  'warning-unary-request-duration': anyValue,
};

/** Names of the ignored flags, without their `experimental-` aliases. */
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
