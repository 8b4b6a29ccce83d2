/**
 * Detects gaps in recorded changes. Every change has a revision and every revision has a change, so
 * anything missing shows as a skipped revision.
 */
import { BackupError } from '../backup-error.ts';
import type { Change } from './change-format.ts';

/** The changes of at least one revision are missing. */
export class GapError extends BackupError {}

export class Position {
  #revision: number;

  constructor(revision: number) {
    this.#revision = revision;
  }

  /** All changes up to this revision have been seen. */
  get revision(): number {
    return this.#revision;
  }

  /**
   * Advances past `changes` and returns the new ones, since known revisions may be repeated. Throws
   * GapError without advancing if a revision is skipped.
   */
  take(changes: readonly Change[], upTo: number = Number.POSITIVE_INFINITY): readonly Change[] {
    const known = this.#revision;
    const fresh = changes.filter(({ kv }) => kv.modRevision > known && kv.modRevision <= upTo);
    let at = known;
    for (const { kv } of fresh) {
      const next = kv.modRevision;
      if (next !== at && next !== at + 1) throw new GapError(`changes between revisions ${at} and ${next} are missing`);
      at = next;
    }
    this.#revision = at;
    return fresh;
  }
}
