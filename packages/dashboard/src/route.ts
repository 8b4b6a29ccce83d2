/** Hash-based routing, as in `#/keys?prefix=app/`. Query values are byte strings, like keys. */
import { useLayoutEffect, useState } from 'preact/hooks';
import { onSession, onUserLeft, session } from './api/session.ts';
import { type ByteString, percentDecode, percentEncode } from './text/bytes.ts';

export type Query = Readonly<Record<string, ByteString | undefined>>;

export interface Route {
  readonly view: string;
  readonly query: Query;
}

export function urlOf(view: string, query: Query = {}): string {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name}=${percentEncode(value)}`],
  );
  return `#/${view}${pairs.length === 0 ? '' : `?${pairs.join('&')}`}`;
}

function routeOf(hash: string): Route {
  const [view = '', query = ''] = hash.replace(/^#\/?/, '').split('?');
  const pairs = query.split('&').filter((pair) => pair !== '');
  return {
    view,
    query: Object.fromEntries(
      pairs.map((pair) => {
        const [name = '', ...value] = pair.split('=');
        return [name, percentDecode(value.join('='))];
      }),
    ),
  };
}

/** The last URL visited in each view. */
const lastUrls = new Map<string, string>();

/**
 * Returns the URL at which the user left a view. On screens too narrow for both the list and the
 * selected key, it leads to the list.
 */
export function lastUrl(view: string): string {
  const url = lastUrls.get(view) ?? urlOf(view);
  return matchMedia('(max-width: 999px)').matches ? urlOf(view, { ...routeOf(url).query, key: undefined }) : url;
}

/**
 * Keeps what URLs say about a user's work, such as key names, from the next user. A page cannot
 * delete history entries, so each one names its user, and loses its query when another reaches it.
 * Call this before the first render, so that it sees each navigation before the views do.
 */
export function keepUrlsPrivate(): void {
  onUserLeft(() => {
    lastUrls.clear();
    history.replaceState(null, '', viewUrl());
  });
  onSession(claimUrl);
  for (const type of ['popstate', 'hashchange', 'pageshow']) addEventListener(type, claimUrl);
  claimUrl();
}

function claimUrl(): void {
  const owner: unknown = history.state;
  const { user = null } = session();
  if (owner !== user) history.replaceState(user, '', owner === null ? undefined : viewUrl());
}

function viewUrl(): string {
  return urlOf(routeOf(location.hash).view);
}

function readRoute(): Route {
  const route = routeOf(location.hash);
  lastUrls.set(route.view, location.hash);
  return route;
}

export function useRoute(): Route {
  const [route, setRoute] = useState(readRoute);
  // A later subscription would miss a navigation that follows the first render.
  useLayoutEffect(() => {
    const read = (): void => setRoute(readRoute());
    addEventListener('hashchange', read);
    return () => removeEventListener('hashchange', read);
  }, []);
  return route;
}
