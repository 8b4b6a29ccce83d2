/** Validates values with any library that implements Standard Schema (standardschema.dev). */
import { inspect } from 'node:util';
import { isThenable } from '@quorate/base';

/** A schema that implements Standard Schema, such as one from Zod, Valibot or ArkType. */
export interface StandardSchema<Output = unknown> {
  /** The properties that the standard defines. */
  readonly '~standard': {
    readonly version: 1;
    /** Returns the valid `value`, or the `issues` that it has. */
    readonly validate: (value: unknown) => object;
    readonly types?: { readonly output: Output } | undefined;
  };
}

type SchemaResult =
  | { readonly value: unknown; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type Parser = (value: unknown) => unknown;

/** Maximum number of issues in an error message. The error's `issues` property has all of them. */
const issuesShownMax = 3;

/** Converts a `parse` option to a function. Throws TypeError if it is neither that nor a schema. */
export function toParser(parse: Parser | StandardSchema | null | undefined): Parser | undefined {
  if (parse === undefined || parse === null) return undefined;
  // An ArkType schema is also a function, but one that returns its errors instead of throwing them.
  const standard = (parse as Partial<StandardSchema>)['~standard'];
  if (typeof standard?.validate === 'function')
    return (value) => outputOf(synchronous(standard.validate(value)) as SchemaResult);
  if (typeof parse === 'function') return parse;
  throw new TypeError(`parse must be a function or a Standard Schema, not ${inspect(parse, { depth: 0 })}`);
}

/** Throws TypeError if a schema returned a promise, and handles the promise's rejection. */
function synchronous(result: unknown): unknown {
  if (!isThenable(result)) return result;
  result.then(undefined, () => {});
  throw new TypeError('the schema returned a promise, but parse supports only synchronous validation');
}

function outputOf(result: SchemaResult): unknown {
  if (!result.issues) return result.value;
  // Libraries may use array subclasses, whose methods behave differently.
  const issues = Array.from(result.issues);
  const shown = issues.slice(0, issuesShownMax).map(describe);
  if (issues.length > shown.length) shown.push(`and ${issues.length - shown.length} more`);
  throw Object.assign(new Error(shown.join('; ')), { issues });
}

function describe({ message, path = [] }: SchemaIssue): string {
  const keys = Array.from(path, (segment) => String(typeof segment === 'object' ? segment.key : segment));
  return keys.length === 0 ? message : `${keys.join('.')}: ${message}`;
}
