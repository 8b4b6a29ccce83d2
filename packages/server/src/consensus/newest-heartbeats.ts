/**
 * Coalesces heartbeats that queued up while this member was busy. The last one supersedes the
 * others: it has the highest commit index, and its response confirms all earlier reads. A leader
 * sends heartbeats for rounds of reads too, so a short pause can queue many.
 */
import { type Message, MessageType } from '@quorate/proto';

/** Returns `messages` in order, without heartbeats superseded by one from the same leader. */
export function newestHeartbeats(messages: readonly Message[]): readonly Message[] {
  if (messages.length < 2) return messages;
  const last = messages.findLast(isHeartbeat);
  if (last === undefined) return messages;
  const isOutdated = (message: Message): boolean =>
    isHeartbeat(message) && message !== last && message.from === last.from && message.term === last.term;
  return messages.some(isOutdated) ? messages.filter((message) => !isOutdated(message)) : messages;
}

function isHeartbeat({ type }: Message): boolean {
  return type === MessageType.MSG_HEARTBEAT;
}
