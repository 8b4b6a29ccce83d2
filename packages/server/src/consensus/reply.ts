/** Sends the outcome of a proposal to the client. */
import type { ApplyResult } from '@quorate/apply';
import { KvError, Status } from '@quorate/proto';
import { type Reply, StatusError } from '@quorate/rpc';
import type { ProposalDone } from './proposals.ts';

/** Runs `propose` and sends its outcome to `reply`, including any error that it throws. */
export function replyWithProposal(reply: Reply<unknown>, propose: (done: ProposalDone) => void): void {
  try {
    propose((outcome) => sendOutcome(reply, outcome));
  } catch (error) {
    reply.fail(error);
  }
}

/** Sends a proposal's result or error to `reply`. */
export function sendOutcome(reply: Reply<unknown>, outcome: ApplyResult | KvError): void {
  if (outcome instanceof KvError) reply.fail(outcome);
  else if (outcome.oversized !== undefined) reply.fail(oversizedError(outcome.revision, outcome.oversized.hasWritten));
  else if (reply.takesMessages === true && outcome.message !== undefined) reply.ok(outcome.message);
  else reply.encoded(outcome.response);
}

/**
 * Returns the error for a request that changed nothing, and whose response does not fit in memory.
 */
export function responseTooLarge(): StatusError {
  return new StatusError(Status.RESOURCE_EXHAUSTED, `quorate: the ${doesNotFit}`);
}

const doesNotFit = "response does not fit in the member's memory limit; paginate with a limit on each range";

/** Clients take RESOURCE_EXHAUSTED to mean that a write had no effect, and retry UNAVAILABLE. */
function oversizedError(revision: number, hasWritten: boolean): StatusError {
  if (!hasWritten) return responseTooLarge();
  return new StatusError(
    Status.UNKNOWN,
    `quorate: the write was applied at revision ${revision}, but its ${doesNotFit}`,
  );
}
