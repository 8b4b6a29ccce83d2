/**
 * The login session. Its token is kept in session storage, so it survives a reload but not closing
 * the tab. A login counts only while the browser's logout marker is the one that it started with,
 * so a logout also reaches tabs that are suspended or restored later.
 */

const tokenName = 'quorate-token';
const userName = 'quorate-user';
const markerName = 'quorate-logout';
const listeners = new Set<() => void>();
const leaveListeners = new Set<() => void>();
let presence = new AbortController();
let isLoginRequired = false;
let failure: string | undefined;

export interface Session {
  readonly token: string | undefined;
  /** The user whose work the tab holds. It outlasts an expired token, but not a logout. */
  readonly user: string | undefined;
  /** True if the user must log in before anything can be shown. */
  readonly isLoginRequired: boolean;
  /** Describes an action that failed while a login was required. */
  readonly failure: string | undefined;
}

export function session(): Session {
  const read = (key: string): string | undefined => sessionStorage.getItem(key) ?? undefined;
  return { token: read(tokenName), user: read(userName), isLoginRequired, failure };
}

export function loggedIn(user: string, token: string): void {
  if ((session().user ?? user) !== user) leave();
  sessionStorage.setItem(tokenName, token);
  sessionStorage.setItem(userName, user);
  sessionStorage.setItem(markerName, logoutMarker());
  isLoginRequired = false;
  failure = undefined;
  notify();
}

/** Asks for a login because the member rejected `token`, unless a newer login has replaced it. */
export function tokenRejected(token: string | undefined): void {
  if (isLoginRequired || token !== session().token) return;
  sessionStorage.removeItem(tokenName);
  isLoginRequired = true;
  notify();
}

/** Shows the failure of an action on the login form, which hides the action's own form. */
export function failedWithoutLogin(text: string): void {
  failure = text;
  notify();
}

/** Ends the login in every tab. */
export function logOut(): void {
  localStorage.setItem(markerName, String(Math.random()));
  checkLogout();
}

/** Ends this tab's login whenever any tab logs out, or if one already has. */
export function followLogouts(): void {
  addEventListener('storage', checkLogout);
  let userAtHide: string | undefined;
  addEventListener('pagehide', () => {
    userAtHide = session().user;
  });
  addEventListener('pageshow', () => {
    // The back/forward cache restores this page even if a later page of the tab has changed the user.
    if (userAtHide !== undefined && userAtHide !== session().user) {
      forgetWork();
      isLoginRequired = session().token === undefined;
      notify();
    }
    checkLogout();
  });
  checkLogout();
}

/** Calls `listener` after each change. Returns a function that unsubscribes it. */
export function onSession(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

/** Calls `forget` when the user logs out or another one logs in, who must not see the previous one's work. */
export function onUserLeft(forget: () => void): void {
  leaveListeners.add(forget);
}

/** Returns a signal that is aborted when the current user leaves. Work that outlasts its view must follow it. */
export function untilUserLeaves(): AbortSignal {
  return presence.signal;
}

function checkLogout(): void {
  if (session().user === undefined || (sessionStorage.getItem(markerName) ?? '') === logoutMarker()) return;
  leave();
  isLoginRequired = true;
  notify();
}

function logoutMarker(): string {
  return localStorage.getItem(markerName) ?? '';
}

function leave(): void {
  for (const name of [tokenName, userName, markerName]) sessionStorage.removeItem(name);
  forgetWork();
}

function forgetWork(): void {
  failure = undefined;
  presence.abort();
  presence = new AbortController();
  for (const forget of leaveListeners) forget();
}

function notify(): void {
  for (const listener of listeners) listener();
}
