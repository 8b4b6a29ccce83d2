/**
 * A member follows its own group and each other group with a separate watch. Changes that happen at
 * nearly the same time can reach it in either order, so it can act on a state that never existed.
 */
import type { Groups } from './rules.ts';

export class SkewedViews {
  readonly #lagMs: number;
  /** The states that were replaced within the last `lagMs`, oldest first. */
  #recent: { readonly groups: Groups; readonly replacedMs: number }[] = [];
  #current: Groups | undefined;

  /** `lagMs` is the time by which a watch can lag. */
  constructor(lagMs: number) {
    this.#lagMs = lagMs;
  }

  /** Records the current state. Returns the views in which one group lags or is ahead of all others. */
  observe(groups: Groups, nowMs: number): Groups[] {
    const previous = this.#current;
    const current: Groups = new Map([...groups].map(([name, group]) => [name, group.snapshot]));
    const changedSince = (old: Groups): string[] =>
      [...current.keys()].filter((name) => current.get(name) !== old.get(name));
    this.#current = current;
    if (previous === undefined || changedSince(previous).length === 0) return [];
    this.#recent = this.#recent.filter(({ replacedMs }) => replacedMs >= nowMs - this.#lagMs);
    this.#recent.push({ groups: previous, replacedMs: nowMs });
    return this.#recent.flatMap(({ groups: old }) => {
      const changed = changedSince(old);
      const mix = (base: Groups, from: Groups): Groups[] =>
        changed.map((name) => new Map(base).set(name, from.get(name)!));
      // With one changed group, each mix is a state that existed. With two, both lists are the same.
      if (changed.length < 2) return [];
      return changed.length === 2 ? mix(current, old) : [...mix(current, old), ...mix(old, current)];
    });
  }
}
