/**
 * The login session. Its token is kept in session storage, so it survives a reload but not closing
 * the tab.
 */

const name = 'quorate-token';
const userName = 'quorate-user';
const listeners = new Set<() => void>();
/** Set when the member rejects the token or requires one. */
let isLoginRequired = false;

export interface Session {
  readonly token: string | undefined;
  readonly user: string | undefined;
  /** True if the user must log in before anything can be shown. */
  readonly isLoginRequired: boolean;
}

export function session(): Session {
  const read = (key: string): string | undefined => sessionStorage.getItem(key) ?? undefined;
  return { token: read(name), user: read(userName), isLoginRequired };
}

export function loggedIn(user: string, token: string): void {
  sessionStorage.setItem(name, token);
  sessionStorage.setItem(userName, user);
  isLoginRequired = false;
  notify();
}

/** Discards the token. If `needed` is true, the login form is shown. */
export function loggedOut(needed: boolean): void {
  if (needed === isLoginRequired && session().token === undefined) return;
  sessionStorage.removeItem(name);
  sessionStorage.removeItem(userName);
  isLoginRequired = needed;
  notify();
}

/** Calls `listener` after each change. Returns a function that unsubscribes it. */
export function onSession(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

function notify(): void {
  for (const listener of listeners) listener();
}
