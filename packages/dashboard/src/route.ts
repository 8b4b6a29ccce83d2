/** Hash-based routing, as in `#/keys?prefix=app/`. Query values are byte strings, like keys. */
import { useEffect, useState } from 'preact/hooks';
import { type ByteString, fromAddress, toAddress } from './text/bytes.ts';

export type Query = Readonly<Record<string, ByteString | undefined>>;

export interface Route {
  readonly view: string;
  readonly query: Query;
}

export function addressOf(view: string, query: Query = {}): string {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === undefined ? [] : [`${name}=${toAddress(value)}`],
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
        return [name, fromAddress(value.join('='))];
      }),
    ),
  };
}

/** The last URL visited in each view. */
const addresses = new Map<string, string>();

/**
 * Returns the URL at which the user left a view. On screens too narrow for both the list and the
 * selected key, it leads to the list.
 */
export function lastAddress(view: string): string {
  const address = addresses.get(view) ?? addressOf(view);
  return matchMedia('(max-width: 999px)').matches
    ? addressOf(view, { ...routeOf(address).query, key: undefined })
    : address;
}

function readRoute(): Route {
  const route = routeOf(location.hash);
  addresses.set(route.view, location.hash);
  return route;
}

export function useRoute(): Route {
  const [route, setRoute] = useState(readRoute);
  useEffect(() => {
    const read = (): void => setRoute(readRoute());
    addEventListener('hashchange', read);
    return () => removeEventListener('hashchange', read);
  }, []);
  return route;
}
