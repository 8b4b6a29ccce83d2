/**
 * Marks a range request whose caller accepts fewer keys than its limit, so that the size of the
 * response can be bounded. A member ends such a response early, and omits the leases of one that has
 * only keys. It rejects a marked read-only transaction that is too large. Other servers ignore the mark,
 * and the built-in transport rejects their response before it is buffered. See docs/internals/typed-ranges.md.
 */
import { noOptions } from '../common/check-options.ts';
import type { Attempt } from '../transport/channel.ts';
import { boundedPageHeader } from '../transport/page-size.ts';
import type { CallOptions } from './call-options.ts';
import type { Credentials } from './login.ts';
import { metadataMarker } from './marked-metadata.ts';

/** A symbol, so that the mark is not an option that applications can set. */
const mark: unique symbol = Symbol('bounded page');

type MarkedOptions = CallOptions & { readonly [mark]?: true };

/** The marked form of a call without options, which needs no parsing. */
export const onlyPageMark: CallOptions = { [mark]: true } as MarkedOptions;

/** Returns parsed call options with the mark. */
export function boundedPage(call: CallOptions): CallOptions {
  if (call === noOptions) return onlyPageMark;
  const { timeoutMs, signal, retry, endpoint, requireLeader } = call;
  return { timeoutMs, signal, retry, endpoint, requireLeader, [mark]: true } as MarkedOptions;
}

export function isBoundedPage(call: MarkedOptions | null): boolean {
  return call?.[mark] === true;
}

/** Returns the metadata of a marked call. */
export const withBoundedPageHeader: (credentials: Credentials) => Attempt['metadata'] =
  metadataMarker(boundedPageHeader);
