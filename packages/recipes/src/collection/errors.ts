/** The errors of a collection. */
import { brand } from '@quorate/base';
import { type Problem, pathOf } from './format.ts';

/** Two records would have, or already have, the same values in a unique index. */
export class DuplicateError extends Error {
  static {
    brand(DuplicateError, 'DuplicateError');
  }

  readonly code: 'duplicate' = 'duplicate';
  /** The fields of the unique index. */
  readonly fields: readonly string[];
  /** The id of the record that owns the values, and that of the other record. */
  readonly ids: readonly [owner: string, other: string];

  constructor(
    collection: string,
    fields: readonly string[],
    ids: readonly [owner: string, other: string],
    advice = '',
  ) {
    // The values may be secrets, such as tokens.
    super(
      `records ${JSON.stringify(ids[0])} and ${JSON.stringify(ids[1])} of collection ${JSON.stringify(collection)} ` +
        `cannot have the same ${fields.map(pathOf).join(' and ')}; change or delete one of them${advice}`,
    );
    this.name = 'DuplicateError';
    this.fields = fields;
    this.ids = ids;
  }
}

/**
 * A call needs an index that was dropped or is newer than a `readOnly` transaction, or a write needs a
 * unique index whose build has failed. In that case, `cause` is the error of the build.
 */
export class IndexUnavailableError extends Error {
  static {
    brand(IndexUnavailableError, 'IndexUnavailableError');
  }

  readonly code: 'indexUnavailable' = 'indexUnavailable';
  /** The fields of the index. */
  readonly fields: readonly string[];

  constructor(collection: string, fields: readonly string[], reason: string, options?: { readonly cause?: unknown }) {
    super(
      `the index on ${fields.map(pathOf).join(', ')} of collection ${JSON.stringify(collection)} ${reason}`,
      options,
    );
    this.name = 'IndexUnavailableError';
    this.fields = fields;
  }
}

export function errorOf(collection: string, fields: readonly string[], problem: Problem, advice = ''): Error {
  if (problem.kind === 'duplicate') return new DuplicateError(collection, fields, problem.ids, advice);
  return new TypeError(
    `cannot index record ${JSON.stringify(problem.id)} of collection ${JSON.stringify(collection)}, because ${problem.reason}${advice}`,
  );
}
