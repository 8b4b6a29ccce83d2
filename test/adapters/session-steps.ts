/** Random visits to a web application with sessions, for the tests of Express and Fastify. */
import fc from 'fast-check';
import type { TimedCluster } from './timed-cluster.ts';

/** Something that a handler does with its session. */
export type Action =
  | { readonly kind: 'write'; readonly user: string }
  | { readonly kind: 'setMaxAge'; readonly maxAge: number | null }
  | { readonly kind: 'save' | 'reload' | 'regenerate' | 'touch' | 'destroy' };

export interface Visit {
  readonly waitMs: number;
  readonly visitor: number;
  readonly replica: number;
  readonly actions: readonly Action[];
}

/** A session's cookie as JSON. */
export interface StoredCookie {
  readonly expires?: string | null;
  readonly originalMaxAge: number | null;
}

export const secret = 'a secret for the tests, which is long enough';
/** The store's `ttl` in seconds. It outlasts every test, because the in-memory stores have none. */
export const storeTtl = 31_536_000;
export const maxAges: fc.Arbitrary<number | null> = fc.constantFrom(600_000, 600_000, 3_600_000, null);

const action = fc.oneof(
  fc.record({ kind: fc.constant('write' as const), user: fc.constantFrom('ada', 'ben', '') }),
  fc.record({ kind: fc.constantFrom('save', 'save', 'save', 'reload', 'regenerate', 'touch') }),
  fc.record({ kind: fc.constant('setMaxAge' as const), maxAge: maxAges }),
);
/** A logout is the last action, because a destroyed session cannot be stored again. */
const logout = fc.constantFrom<Action>({ kind: 'destroy' }, { kind: 'setMaxAge', maxAge: -1_000 });
const actions = fc.oneof(
  { weight: 5, arbitrary: fc.constant([]) },
  { weight: 6, arbitrary: fc.array(action, { minLength: 1, maxLength: 3 }) },
  {
    weight: 1,
    arbitrary: fc.tuple(fc.array(action, { maxLength: 1 }), logout).map(([first, last]) => [...first, last]),
  },
);

export const visit: fc.Arbitrary<Visit> = fc.record({
  waitMs: fc.constantFrom(0, 1_000, 20_000, 20_000, 240_000, 240_000, 400_000, 595_000, 900_000),
  visitor: fc.constantFrom(0, 0, 0, 1),
  replica: fc.nat(1),
  actions,
});

/**
 * Waits at least `ms`, and then until no session of the reference store has expired so recently
 * that ours may still keep it, which is for 5% of its TTL.
 */
export function waitOutSlack(cluster: TimedCluster, ms: number, sessions: Iterable<string>): void {
  cluster.wait(ms);
  const cookies = [...sessions].map((text): StoredCookie => JSON.parse(text).cookie);
  const expiries = cookies.flatMap(({ expires, originalMaxAge }) =>
    expires ? [{ atMs: Date.parse(expires), slackMs: originalMaxAge! * 0.05 }] : [],
  );
  for (const { atMs, slackMs } of expiries.sort((a, b) => a.atMs - b.atMs))
    if (atMs <= Date.now()) cluster.wait(Math.max(0, atMs + slackMs - Date.now()));
}

/** Returns a generator of session ids that repeats in every run. */
export function sessionIds(): () => string {
  let count = 0;
  return () => `id-${++count}`;
}
