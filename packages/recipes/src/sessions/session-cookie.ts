/** Reads the expiry and the settings of a session's cookie. */

/** The part of a session that Express and Fastify have in common. */
export interface WithCookie {
  readonly cookie: { readonly expires?: Date | string | null | undefined };
}

/** Returns the expiry as a Unix time, or undefined for a cookie that lasts until the browser closes. */
export function expiryMsOf({ cookie: { expires } }: WithCookie): number | undefined {
  return expires ? new Date(expires).getTime() : undefined;
}

/**
 * Returns the seconds that each request grants, which are 0 or less if the application expired the
 * cookie. Rounds up, because Express recomputes the value from the clock and can lose milliseconds.
 */
export function maxAgeOf({ cookie }: WithCookie): number | undefined {
  const { originalMaxAge } = cookie as { originalMaxAge?: unknown };
  return typeof originalMaxAge === 'number' ? Math.ceil(originalMaxAge / 1_000) : undefined;
}

/**
 * Returns true for `req.session` of Express with a positive `maxAge`. Until the response starts, its
 * date is that of an earlier request. Assigning a past date would have made `maxAge` negative.
 */
export function isRenewedByResponse(session: WithCookie): boolean {
  return 'resetMaxAge' in session && (maxAgeOf(session) ?? 0) > 0;
}

/** Returns a text that changes with every setting of the cookie, but not with its date. */
export function settingsOf(session: WithCookie): string {
  return JSON.stringify(session.cookie, (name, value) => {
    if (name === 'expires') return undefined;
    return name === 'originalMaxAge' ? maxAgeOf(session) : value;
  });
}
