/** A write of this member. The group's view can tell whether it was undone only after catching up with it. */
import type { GroupView } from './view.ts';

export class OwnWrite {
  readonly revision: number;
  /** Stays true if the view's revision decreases, which means that the store was restored, not that the view lags. */
  #isReached = false;

  constructor(revision: number) {
    this.revision = revision;
  }

  /** Checks whether the view has ever reached the write's revision. Call it after every change of the view. */
  wasReachedBy(view: GroupView): boolean {
    this.#isReached ||= view.revision >= this.revision;
    return this.#isReached;
  }
}
