/** Adds a marker header to the metadata of calls. */
import type { Attempt } from '../transport/channel.ts';
import type { Credentials } from './login.ts';

/** Returns a function that adds `header`. It caches its results, because transports cache their encoded headers by identity. */
export function metadataMarker(header: string): (credentials: Credentials) => Attempt['metadata'] {
  const marked = new WeakMap<Credentials, Attempt['metadata']>();
  return (credentials) => {
    let metadata = marked.get(credentials);
    if (metadata === undefined) {
      metadata = { ...credentials, [header]: 'true' };
      marked.set(credentials, metadata);
    }
    return metadata;
  };
}
