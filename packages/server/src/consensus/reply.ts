/** Sends the outcome of a proposal to the client. */
import type { ApplyResult } from '@quorate/apply';
import { KvError } from '@quorate/proto';
import type { Reply } from '@quorate/rpc';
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
  else if (reply.takesMessages === true && outcome.message !== undefined) reply.ok(outcome.message);
  else reply.encoded(outcome.response);
}
