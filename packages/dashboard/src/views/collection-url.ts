/** Links to the view of collections. */
import { type Query, urlOf } from '../route.ts';
import type { ByteString } from '../text/bytes.ts';

/** Without `collection`, links to the overview of the namespace. */
export function collectionsUrl(namespace: ByteString, collection: ByteString = '', query: Query = {}): string {
  return urlOf('collections', { namespace: namespace || undefined, collection: collection || undefined, ...query });
}

/** `root` is the prefix of all keys of a collection: its namespace, followed by `collection/NAME/`. */
export function collectionUrl(root: ByteString): string {
  const name = root.split('/').at(-2) ?? '';
  return collectionsUrl(root.slice(0, -`collection/${name}/`.length), name);
}
