export {
  type Answer,
  type Answerer,
  type Call,
  type Caller,
  History,
  type Operation,
  type Outcome,
} from './calls.ts';
export { checkHistory, type Finding } from './check-calls.ts';
export { judgeRun, type Run } from './judge.ts';
export { historyLines } from './lines.ts';
export type { Hold, LeaseLife, Span } from './recipes.ts';
export type { Held, Truth } from './truth.ts';
export { judgeWatches, type Seen, WatchLog, type WatchShape } from './watches.ts';
export { WriteHistory, type Written } from './writes.ts';
