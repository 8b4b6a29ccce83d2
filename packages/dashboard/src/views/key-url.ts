/** Builds and parses the URLs of the Keys view. Default values are omitted. */

import type { Bounds } from '../keys/children.ts';
import type { RevisionStamp } from '../keys/revision-times.ts';
import { type Query, urlOf } from '../route.ts';
import type { ByteString } from '../text/bytes.ts';
import { count, moment } from '../text/format.ts';

/** The part of the keyspace that the key list shows. */
export interface KeyFilter {
  readonly prefix: ByteString;
  /** An empty separator lists the keys without folders. */
  readonly separator: ByteString;
  /** A past state as encoded by {@link encodeState}; empty for the current state. */
  readonly at: string;
  /** Limits the list to a range, for a user whose permission is not a prefix. */
  readonly bounds?: Bounds | undefined;
}

const defaultSeparator = '/';

export function filterOf({ prefix = '', separator = defaultSeparator, at = '', start = '', end }: Query): KeyFilter {
  const bounds = end ? { start, end } : undefined;
  return { prefix, separator, at: /^\d{1,15}(?:~\d{1,15})?$/.test(at) ? at : '', bounds };
}

/** Encodes a revision and the time for which it was selected: `14~1797910678000`. */
export function encodeState({ revision, at }: RevisionStamp): string {
  return `${revision}~${at.getTime()}`;
}

/** Returns the revision of an encoded state, or 0 for the current state. */
export function revisionOf(at: string): number {
  return Number(at.split('~')[0]);
}

/** Describes an encoded state by its time, or by its revision if it has no time. */
export function stateText(at: string): string {
  const [, time] = at.split('~');
  return time === undefined ? `revision ${count(revisionOf(at))}` : moment(new Date(Number(time)), new Date());
}

/** Returns the URL of a key list, optionally with `key` selected. */
export function keysUrl({ prefix, separator, at, bounds }: KeyFilter, key?: ByteString): string {
  return urlOf('keys', {
    prefix: prefix || undefined,
    separator: separator === defaultSeparator ? undefined : separator,
    at: at || undefined,
    ...bounds,
    key,
  });
}

/** Returns the URL that shows the current value of a key. */
export function keyUrl(key: ByteString): string {
  return keysUrl(filterOf({}), key);
}
