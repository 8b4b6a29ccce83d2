/** Converts any thrown value into a JSON record of bounded size. */
import { inspect } from 'node:util';
import { system } from '@quorate/client/internal';

/** An error as it is stored. Long messages and stacks are truncated. */
export interface StoredError {
  readonly message: string;
  readonly stack?: string | undefined;
  /** The error's `cause`, without its stack. At most three levels are kept. */
  readonly cause?: StoredError | undefined;
}

/** Long enough for a message that holds a response body, which applications may parse. */
const messageLengthMax = 16_000;
/** Applies to causes, and to the copy of the message in the stack. */
const summaryLengthMax = 1_000;
const stackLengthMax = 4_000;
const causeDepthMax = 3;
/** How many errors of an AggregateError its message lists. */
const listedErrorsMax = 5;

/** Never throws, and never returns an empty message. The result holds at most about 23,000 characters. */
export function storedError(error: unknown): StoredError {
  try {
    const record = withCauses(error, causeDepthMax);
    if (!(error instanceof Error)) return record;
    const whole = system().stackOf(error);
    if (typeof whole !== 'string') return record;
    // The stack starts with the whole message, which would push the frames past the limit.
    const stack = whole.replace(error.message, () => truncate(String(error.message), summaryLengthMax));
    return { ...record, stack: truncate(stack, stackLengthMax) };
  } catch {
    return { message: 'the thrown value could not be converted to text' };
  }
}

function withCauses(error: unknown, depth: number): StoredError {
  const lengthMax = depth === causeDepthMax ? messageLengthMax : summaryLengthMax;
  const message = truncate(messageOf(error, depth), lengthMax);
  if (!(error instanceof Error) || error.cause === undefined || depth === 0) return { message };
  return { message, cause: withCauses(error.cause, depth - 1) };
}

/** Describes an error without a message by its type, its code and the errors that it wraps. */
function messageOf(error: unknown, depth: number): string {
  const value = error instanceof Error ? error.message : error;
  const text = typeof value === 'string' ? value : inspect(value);
  if (value !== undefined && value !== null && text.trim() !== '') return text;
  if (!(error instanceof Error)) return `${inspect(error)} was thrown instead of an error`;
  const { name, code, errors, cause } = error as Error & { code?: unknown; errors?: unknown };
  const type = (name === 'Error' ? error.constructor.name : name) || 'Error';
  const label = typeof code === 'string' || typeof code === 'number' ? `${type} [${code}]` : type;
  const wrapped = Array.isArray(errors) ? errors.slice(0, listedErrorsMax) : cause === undefined ? [] : [cause];
  if (wrapped.length === 0 || depth === 0) return label;
  return `${label}: ${wrapped.map((one) => messageOf(one, depth - 1)).join('; ')}`;
}

function truncate(text: string, lengthMax: number): string {
  if (text.length <= lengthMax) return text;
  const kept = text.slice(0, lengthMax).replace(/[\ud800-\udbff]$/, '');
  return `${kept}... (${text.length - kept.length} more characters)`;
}
