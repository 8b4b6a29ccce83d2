/**
 * Marks reads whose caller ignores the revision in the response header. A member with a read lease
 * serves them even while writes of other keys are pending. Other servers ignore the mark.
 */
import { noOptions } from '../common/check-options.ts';
import type { Attempt } from '../transport/channel.ts';
import type { CallOptions } from './call-options.ts';
import type { Credentials } from './login.ts';
import { metadataMarker } from './marked-metadata.ts';

/** The request metadata that carries the mark, with the value `true`. */
export const valuesOnlyHeader = 'quorate-values-only';

/** A symbol, so that the mark is not an option that applications can set. */
const mark: unique symbol = Symbol('values only');

type MarkedOptions = CallOptions & { readonly [mark]?: true };

const onlyMark: MarkedOptions = { [mark]: true };

/** Returns parsed call options with the mark. */
export function valuesOnly(call: CallOptions = noOptions): CallOptions {
  if (call === noOptions) return onlyMark;
  // A spread with a symbol key takes 2 µs.
  const { timeoutMs, signal, retry, endpoint, requireLeader } = call;
  return { timeoutMs, signal, retry, endpoint, requireLeader, [mark]: true } as MarkedOptions;
}

/** Returns the options of a call that need parsing, which the mark alone does not. */
export function withoutMark(call: CallOptions): CallOptions {
  return call === onlyMark ? noOptions : call;
}

export function isValuesOnly(call: MarkedOptions | null): boolean {
  return call?.[mark] !== undefined;
}

/** Returns the metadata of a marked call. */
export const withValuesOnlyHeader: (credentials: Credentials) => Attempt['metadata'] = metadataMarker(valuesOnlyHeader);
