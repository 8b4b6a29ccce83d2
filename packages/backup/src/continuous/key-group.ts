/** Counts the keys of a category for a report, and keeps a few examples. */
import type { Key } from '@quorate/base';

const examplesMax = 10;

export class KeyGroup {
  count = 0;
  readonly examples: Key[] = [];

  add(key: Key): void {
    this.count++;
    if (this.examples.length < examplesMax) this.examples.push(key);
  }
}

/** `3, such as "a", "b"`. */
export function keysText({ count, examples }: { readonly count: number; readonly examples: readonly Key[] }): string {
  const names = examples.map((key) => JSON.stringify(Buffer.from(key, 'latin1').toString())).join(', ');
  return names === '' ? `${count}` : `${count}, such as ${names}`;
}
