/** Options and events of the recorder, shared by its components. */

import type { Clock } from '@quorate/base';
import type { FileLimits } from './change-writer.ts';
import type { BreakReason, ContinuityOptions } from './continuity.ts';
import type { TakenFull } from './take-full.ts';

/** Progress and problems of a running recorder. */
export type RecorderEvent =
  | { readonly kind: 'begun' | 'continued'; readonly revision: number }
  | { readonly kind: 'broken'; readonly reason: BreakReason }
  | ({ readonly kind: 'full' } & TakenFull)
  | { readonly kind: 'fullFailed'; readonly error: unknown }
  | { readonly kind: 'accessFailed'; readonly error: unknown }
  /** A change of users, roles or authentication was recorded. */
  | { readonly kind: 'access'; readonly revision: number }
  /** The server does not report such changes, so only full backups have them. */
  | { readonly kind: 'accessUnsupported' }
  | { readonly kind: 'removed'; readonly names: readonly string[] }
  /** Since `sinceMs`, the cluster has neither sent changes nor confirmed that there are none. */
  | { readonly kind: 'stalled'; readonly sinceMs: number }
  | { readonly kind: 'recovered' };

/**
 * `disk` is the backup directory, which has no other writer. `signal` stops the recorder cleanly.
 */
export interface RecorderOptions extends ContinuityOptions {
  readonly clock: Clock;
  readonly fullEveryMs: number;
  /** Retention period within which every revision can be restored. 0 keeps everything. */
  readonly keepMs: number;
  /** Stops once everything that the cluster had at startup is recorded. */
  readonly isOnce: boolean;
  readonly onEvent: (event: RecorderEvent) => void;
  readonly limits?: FileLimits;
}
