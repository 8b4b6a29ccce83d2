/** The system clock, randomness and environment that a client uses by default. */
import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import { env, pid } from 'node:process';
import type { Clock, Random } from '@quorate/base';
import { nodeClock } from '@quorate/base/node';
import type { ProxyVariables } from './proxy.ts';

/** The system clock. Its timers keep the process alive, because callers await them. */
export const systemClock: Clock = nodeClock;

/** Non-cryptographic randomness for jitter. */
export const systemRandom: Random = { below: (bound) => Math.floor(Math.random() * bound) };

/**
 * Returns a random positive lease id. It must be unique, because two owners of one lease would hold
 * the same locks.
 */
export function newLeaseId(): bigint {
  return BigInt.asUintN(63, randomBytes(8).readBigUInt64BE()) || 1n;
}

/** Returns a human-readable name for this process, such as `web-1, process 4711`. */
export function programName(): string {
  const process = `process ${pid}`;
  try {
    return `${hostname() || 'unknown machine'}, ${process}`;
  } catch {
    // Some runtimes deny access to the host name.
    return `unknown machine, ${process}`;
  }
}

/** Environment variables that configure grpc-js. */
interface GrpcJsVariables {
  readonly GRPC_SSL_CIPHER_SUITES?: string | undefined;
  readonly GRPC_DEFAULT_SSL_ROOTS_FILE_PATH?: string | undefined;
}

/** The process environment, read for proxy and grpc-js settings. */
export const systemEnvironment: ProxyVariables & GrpcJsVariables = env;
