/**
 * State that the user typed or opened. It lives outside the components that show it, so that no
 * refresh, navigation or expired login removes it. It belongs to one user, and is dropped when that user leaves.
 */
import { useLayoutEffect, useState } from 'preact/hooks';
import { onUserLeft } from '../api/session.ts';

const unsavedChecks = new Set<() => boolean>();

export class Kept<T> {
  #value: T;
  readonly #listeners = new Set<() => void>();

  /** `isUnsaved` says whether closing the page would lose the user's input. */
  constructor(initial: T, isUnsaved: (value: T) => boolean = () => false) {
    this.#value = initial;
    unsavedChecks.add(() => isUnsaved(this.#value));
    onUserLeft(() => this.set(initial));
  }

  get value(): T {
    return this.#value;
  }

  set(value: T): void {
    this.#value = value;
    for (const listener of this.#listeners) listener();
  }

  /** Calls `listener` after each change. Returns a function that unsubscribes it. */
  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}

export function useKept<T>(kept: Kept<T>): T {
  const [, setValue] = useState(kept.value);
  useLayoutEffect(() => kept.subscribe(() => setValue(kept.value)), [kept]);
  return kept.value;
}

export function hasUnsavedInput(): boolean {
  return [...unsavedChecks].some((check) => check());
}
