/**
 * A map in insertion order whose first entries are found in constant time. A `Map` that is used as
 * a queue skips all of its recently deleted entries each time it is iterated.
 */

interface Link<Value> {
  value: Value;
  previous: Link<Value> | undefined;
  next: Link<Value> | undefined;
}

export class LinkedMap<Key, Value> {
  readonly #links = new Map<Key, Link<Value>>();
  #first: Link<Value> | undefined;
  #last: Link<Value> | undefined;

  get first(): Value | undefined {
    return this.#first?.value;
  }

  get second(): Value | undefined {
    return this.#first?.next?.value;
  }

  get(key: Key): Value | undefined {
    return this.#links.get(key)?.value;
  }

  /** Appends an entry, or replaces the value of an existing one in place. */
  set(key: Key, value: Value): void {
    const existing = this.#links.get(key);
    if (existing !== undefined) {
      existing.value = value;
      return;
    }
    const link: Link<Value> = { value, previous: this.#last, next: undefined };
    this.#links.set(key, link);
    if (this.#last === undefined) this.#first = link;
    else this.#last.next = link;
    this.#last = link;
  }

  delete(key: Key): void {
    const link = this.#links.get(key);
    if (link === undefined) return;
    this.#links.delete(key);
    const { previous, next } = link;
    if (previous === undefined) this.#first = next;
    else previous.next = next;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
  }
}
