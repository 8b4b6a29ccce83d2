/** Opens many watches, each on its own stream, with 100 streams per connection. */
import { endOfPrefix } from '@quorate/client/internal';
import { services, WatchCreateRequest, WatchRequest } from '@quorate/proto';
import { Connection, type Credentials } from './connection.ts';

const streamsPerConnection = 100;

export interface Watchers {
  close(): void;
}

/** Resolves once all `count` watches are created. Their events are discarded. */
export async function openWatchers(watched: {
  readonly endpoint: string;
  readonly credentials?: Credentials;
  readonly count: number;
  readonly keyOf: (watcher: number) => string;
  /** Watches the key as a prefix, and requests the previous value with each event. */
  readonly ofPrefix?: boolean;
}): Promise<Watchers> {
  const { endpoint, credentials, count, keyOf, ofPrefix = false } = watched;
  const connections: Connection[] = [];
  const created: Promise<void>[] = [];
  for (let i = 0; i < count; i++) {
    if (i % streamsPerConnection === 0) connections.push(await Connection.open(endpoint, credentials));
    const key = Buffer.from(keyOf(i));
    const more = ofPrefix ? { rangeEnd: endOfPrefix(key), prevKv: true } : {};
    const createRequest = WatchCreateRequest.create({ key, ...more });
    const request = WatchRequest.encode(WatchRequest.create({ createRequest }));
    created.push(connections.at(-1)!.subscribe(services.watch.methods.watch.path, request));
  }
  await Promise.all(created);
  return {
    close: () => {
      for (const connection of connections) connection.close();
    },
  };
}
