/**
 * The errors that mean that a member's data must not serve. They stop the member, but its process may
 * continue: a fleet's replica rebuilds the store, or sets the data aside and becomes a client.
 */
import { CorruptionError, FatalError, type LogFields } from '@quorate/base';
import type { PeerMember } from '@quorate/proto';
import { StartError } from './start-error.ts';

/** Points to the table of recovery procedures, from which start/recovery.ts chooses. */
export const recoveryGuide = 'see "Recover from corrupt or missing files" in docs/recovery.md';

/**
 * `unusable` data is corrupt, incomplete or a copy of a running member's. `diverged` data is intact,
 * but its cluster has another history, so it may have the only copy of acknowledged writes.
 */
export type FaultKind = 'unusable' | 'diverged';

/** The cluster that has taken the place of the one in a data directory. */
export interface Successor {
  readonly epoch: number;
  readonly members: readonly PeerMember[];
}

export interface DataFault {
  readonly kind: FaultKind;
  readonly error: CorruptionError | StartError;
  readonly successor?: Successor | undefined;
}

/** The files are readable, but are not the member's current data. */
export class StaleDataError extends StartError {
  readonly kind: FaultKind;
  readonly successor: Successor | undefined;

  constructor(message: string, kind: FaultKind, successor?: Successor) {
    super(message);
    this.kind = kind;
    this.successor = successor;
  }
}

/** The log lacks entries that the member has acknowledged. */
export class RolledBackError extends CorruptionError {
  constructor(facts: LogFields) {
    super(
      'wal',
      'the log lacks entries that this member has acknowledged, as if its data directory was restored from an older copy',
      facts,
    );
  }
}

/** The log has committed entries that the leader's lacks. The files may be their only copy. */
export class DivergedError extends CorruptionError {
  static readonly advice = 'keep its data directory, and see "A member has diverged" in docs/troubleshooting.md';

  constructor(facts: LogFields, advice: string = DivergedError.advice) {
    super(
      'wal',
      "this member's log has diverged from the leader's, as if other members were restored from an older copy",
      { ...facts, advice },
    );
    // The files are intact, so the message omits the "cannot verify" of other corruption.
    this.message = new FatalError(this.reason, this.context).message;
  }
}

/** Returns the fault that `error` reports, or undefined if it is about something else. */
export function dataFaultOf(error: unknown): DataFault | undefined {
  if (error instanceof StaleDataError) return { kind: error.kind, error, successor: error.successor };
  if (error instanceof RolledBackError || error instanceof DivergedError) return { kind: 'diverged', error };
  const isCorrupt = error instanceof CorruptionError && (error.subject === 'backend' || error.subject === 'wal');
  return isCorrupt ? { kind: 'unusable', error } : undefined;
}

/** Returns a copy of `error`, of the same class, whose message and context say how to repair the member. */
export function withAdvice(error: CorruptionError, advice: string): CorruptionError {
  const { subject, reason, context } = error;
  if (error instanceof DivergedError) return new DivergedError(context, advice);
  if (error instanceof RolledBackError) return new RolledBackError({ ...context, advice });
  return new CorruptionError(subject, reason, { ...context, advice });
}
