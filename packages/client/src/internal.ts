/** Client internals for the other packages in this repository. Not part of the public API. */

export { endOfPrefix, toBuffer } from './bytes.ts';
export { callNames } from './call-options.ts';
export { isRead, isRetryable } from './call-retry.ts';
export type { BidiCall, Caller } from './caller.ts';
export { failedCall } from './caller-stack.ts';
export type { Attempt, BidiStream, Channel, OpenChannel } from './channel.ts';
export { checkArgumentCount, checkNames, checkOnly, type OptionTable } from './check-options.ts';
export { Turns } from './conflict-turns.ts';
export { type Endpoint, parseEndpoint, type Security } from './endpoint.ts';
export { deadlineError, deadlineText, errorText, isTimeout, type RpcFailure } from './errors.ts';
export { callListener, warn } from './listener.ts';
export { type KeyCopy, LiveRange } from './live-range.ts';
export { Mailbox } from './mailbox.ts';
export { pause, retryDelayMs } from './pause.ts';
export { putMany } from './put-many.ts';
export { isCompacted, type RangeConsumer, RangeFollower } from './range-follower.ts';
export { deleteRequest, keyRange, putRequest, rangeRequest } from './ranges.ts';
export { type ReceivedSnapshot, receiveSnapshot } from './received-snapshot.ts';
export { KeyServices, Services } from './services.ts';
export type { Contender } from './session.ts';
export { type SavedSnapshot, saveSnapshot } from './snapshot-file.ts';
export { stubsOf } from './stubs.ts';
export { systemClock, systemRandom } from './system.ts';
export { limitNames, within } from './time-limits.ts';
export { callChannel, type TraceChannel, trace, traceCall, traceSync } from './tracing.ts';
export { SharedLeases, withTtlLeases } from './ttl-leases.ts';
export { Watches } from './watch-streams.ts';
