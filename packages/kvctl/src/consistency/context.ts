/** State shared by all parts of `check consistency`: endpoints, clients, keys and the clock. */
import type { Clock, Random } from '@quorate/base';
import type { CallOptions, Client } from '@quorate/client';
import { type ByteString, toBytes } from '../text/bytes.ts';

export interface CheckContext {
  readonly clock: Clock;
  readonly random: Random;
  /** Endpoints under test, each of which is addressed individually. */
  readonly endpoints: readonly string[];
  /** Creates a client for one endpoint, or for all of them. */
  readonly open: (endpoint?: string) => Client;
  /** Options, such as the timeout, for each call. */
  readonly call: CallOptions;
  /** Prefix of all keys that the check writes. */
  readonly prefix: ByteString;
  /** Delay between the steps of lock and lease clients. */
  readonly stepDelayMs: number;
}

/** Key namespace of the key-value, lock or lease workload. */
export type Keyspace = 'key/' | 'lock' | 'lease/';

export function keyIn({ prefix }: CheckContext, keyspace: Keyspace, name: string): Buffer {
  return toBytes(`${prefix}${keyspace}${name}`);
}

/** Returns the name of a key in the history, which omits the prefix. */
export function nameOf({ prefix }: CheckContext, key: Buffer): string {
  return key.toString('latin1').slice(prefix.length + 'key/'.length);
}
