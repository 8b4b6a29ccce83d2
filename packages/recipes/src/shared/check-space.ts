/** Validates the `db` argument. JavaScript callers often pass the promise of `open` by mistake. */
import { inspect } from 'node:util';
import type { ValueSpace } from '@quorate/client';

/** Throws TypeError unless `db` is a client, an open member or a namespace. */
export function checkSpace(what: string, db: ValueSpace): void {
  if (typeof db?.kv?.get === 'function') return;
  throw new TypeError(`${what} needs a client or an open member, not ${inspect(db, { depth: 0 })}`);
}
