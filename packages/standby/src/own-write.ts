/** A write of this member. The group's view can tell whether it was undone only after catching up with it. */
import type { GroupView } from './view.ts';

export class OwnWrite {
  readonly revision: number;
  /** Never becomes false again, because only a restore lowers the view's revision, and that undoes the write. */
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
