export {
  type Call,
  type Caller,
  type CallResult,
  History,
  type Operation,
  type Outcome,
  type Responder,
} from './calls.ts';
export { checkHistory, type Finding } from './check-calls.ts';
export { checkClusters, checkRun, type Run } from './check-run.ts';
export { historyLines } from './lines.ts';
export type { LeaseHistory, LockHold, Span } from './locks-and-leases.ts';
export type { ReferenceHistory, StoredValue } from './reference-history.ts';
export { checkWatches, type ObservedEvent, WatchLog, type WatchShape } from './watches.ts';
export { WriteHistory, type Written } from './writes.ts';
