/** Finds the leases that the user may see, for the views of leases and locks. */
import type { VNode } from 'preact';
import { isDenied, rangeReader } from '../api/gateway.ts';
import { session } from '../api/session.ts';
import { leaseIds } from '../keys/leases.ts';
import { prefixRange, toBase64 } from '../text/bytes.ts';
import { count } from '../text/format.ts';
import { ownRanges } from './permissions.ts';

export interface VisibleLeases {
  readonly ids: readonly string[];
  /** `own`: only the leases of keys that the user can read. `some`: not even all of those. */
  readonly scope: 'all' | 'own' | 'some';
}

/** Maximum number of keys to inspect in each readable range. */
const keysMax = 5_000;

export async function visibleLeases(signal: AbortSignal): Promise<VisibleLeases> {
  try {
    return { ids: await leaseIds(signal), scope: 'all' };
  } catch (error) {
    if (!isDenied(error)) throw error;
  }
  const ids = new Set<string>();
  let scope: VisibleLeases['scope'] = 'own';
  for (const { key, isPrefix, end } of await ownRanges(session().user ?? '')) {
    const range = isPrefix ? prefixRange(key) : { key: toBase64(key), range_end: toBase64(end) };
    const { kvs = [], more } = await rangeReader(signal)({ ...range, limit: keysMax, keys_only: true });
    for (const { lease } of kvs) if (lease !== undefined) ids.add(lease);
    if (more) scope = 'some';
  }
  return { ids: [...ids], scope };
}

export function ScopeNote({ scope }: Pick<VisibleLeases, 'scope'>): VNode | null {
  if (scope === 'all') return null;
  return (
    <p class="muted">
      You cannot read the keys of all leases, so this covers only the leases of keys that you can read.{' '}
      {scope === 'some' && `Only the first ${count(keysMax)} keys of each range were inspected.`}
    </p>
  );
}
