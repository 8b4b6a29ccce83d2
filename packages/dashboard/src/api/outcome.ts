/**
 * Decides what a failed action may tell the user. An action certainly changed nothing only if it sent
 * no change. A member's rejection speaks for just one copy of a request, and any other error for none.
 * A page cannot observe a resend, so it mentions one only if the first copy would explain the rejection.
 */
import { GatewayError, isRepeatError } from './gateway.ts';

/** The error of an action that sent no change, such as one with invalid input. */
export class RejectedError extends Error {}

/** The error of a change that was sent, but whose condition did not hold. */
export class ConflictError extends Error {}

/** A conflict that an earlier copy of the request does not explain. */
export class ForeignConflictError extends ConflictError {}

/** The error of an action whose result is already in place, possibly because of an earlier copy of its request. */
export class AlreadyDoneError extends Error {}

export interface Failure {
  /** True if nothing suggests that an attempt so far has changed anything, or can still do so. */
  readonly isRejected: boolean;
  /** Complete sentences for the user. */
  readonly text: string;
}

export interface FailureContext {
  /** Starts the text of a rejection, such as `Not saved`. */
  readonly label: string;
  /** The failure of the previous attempt at the same action. */
  readonly previous?: Failure | undefined;
}

/** The gRPC statuses that a member sends only for a request without effect. */
const rejectionCodes: ReadonlySet<number> = new Set(
  Object.values({
    invalidArgument: 3,
    notFound: 5,
    permissionDenied: 7,
    resourceExhausted: 8,
    failedPrecondition: 9,
    outOfRange: 11,
    unimplemented: 12,
    dataLoss: 15,
    unauthenticated: 16,
  }),
);

/** etcd's rejection of an unsafe membership change. It shares its status with timeouts. */
const unhealthyText = 'unhealthy cluster';

const advice = 'Check before you try again.';
/** Browsers and proxies resend a request whose connection broke, without telling the page. */
const resendNote = ' If the browser or a proxy resent the request, its first copy may have been applied.';

export function failureOf(error: unknown, { label, previous }: FailureContext): Failure {
  const reason = messageOf(error);
  if (error instanceof AlreadyDoneError) return { isRejected: false, text: `Nothing left to do: ${reason}.` };
  if (error instanceof IncompleteError) {
    const rest = isRejection(error.cause)
      ? `The rest was rejected.${mayBeResent(error.cause) ? resendNote : ''}`
      : `More changes may have been applied, or may still be. ${advice}`;
    return { isRejected: false, text: `Incomplete: ${reason}. ${rest}` };
  }
  if (!isRejection(error)) {
    const text = `Not confirmed: ${reason}. The change may have been applied, or may still be. ${advice}`;
    return { isRejected: false, text };
  }
  if (previous?.isRejected === false) {
    return { isRejected: false, text: `Rejected: ${reason}. An earlier attempt may have been applied. ${advice}` };
  }
  if (mayBeResent(error)) return { isRejected: false, text: `Rejected: ${reason}.${resendNote}` };
  return { isRejected: true, text: `${error instanceof RejectedError ? label : 'Rejected'}: ${reason}.` };
}

/** Awaits a step that comes before any change, so that even its timeout is a rejection. */
export async function beforeAnyChange<T>(step: Promise<T>): Promise<T> {
  try {
    return await step;
  } catch (error) {
    throw new RejectedError(messageOf(error), { cause: error });
  }
}

/**
 * Returns the error of an action with several steps, given those of its failed steps. `done`
 * describes what the other steps changed, if anything, such as `retried 2 jobs`.
 */
export function errorOfSteps(errors: readonly unknown[], done: string | undefined): unknown {
  const cause = errors.find((error) => !isRejection(error)) ?? errors[0];
  return done === undefined ? cause : new IncompleteError(`${done}, then stopped: ${messageOf(cause)}`, { cause });
}

class IncompleteError extends Error {}

function isRejection(error: unknown): boolean {
  if (error instanceof RejectedError || error instanceof ConflictError) return true;
  return error instanceof GatewayError && (rejectionCodes.has(error.code) || error.reason === unhealthyText);
}

function mayBeResent(error: unknown): boolean {
  return error instanceof ConflictError ? !(error instanceof ForeignConflictError) : isRepeatError(error);
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
