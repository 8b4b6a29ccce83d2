/** Opens many watches, each on its own stream, with 100 streams per connection. */
import { endOfPrefix } from '@quorate/client/internal';
import { services, WatchCreateRequest, WatchRequest } from '@quorate/proto';
import { type Credentials, H2Connection } from './h2-connection.ts';

const streamsPerConnection = 100;

export interface Watchers {
  close(): void;
}

/** Resolves once all `count` watches are created. `onEvents` is called for each later response. */
export async function openWatchers(watched: {
  readonly endpoint: string;
  readonly credentials?: Credentials;
  readonly count: number;
  readonly keyOf: (watcher: number) => string;
  /** Watches the key as a prefix, and requests the previous value with each event. */
  readonly ofPrefix?: boolean;
  readonly onEvents?: () => void;
}): Promise<Watchers> {
  const { endpoint, credentials, count, keyOf, ofPrefix = false, onEvents = () => {} } = watched;
  const connections: H2Connection[] = [];
  let created = 0;
  let finish: () => void = () => {};
  const all = new Promise<void>((resolve) => (finish = resolve));
  for (let i = 0; i < count; i++) {
    if (i % streamsPerConnection === 0) connections.push(await H2Connection.open(endpoint, credentials));
    const key = Buffer.from(keyOf(i));
    const more = ofPrefix ? { rangeEnd: endOfPrefix(key), prevKv: true } : {};
    const createRequest = WatchCreateRequest.create({ key, ...more });
    const send = connections.at(-1)!.open(services.watch.methods.watch.path, () => {
      if (created === count) onEvents();
      else if (++created === count) finish();
    });
    send(WatchRequest.encode(WatchRequest.create({ createRequest })));
  }
  if (count > 0) await all;
  return {
    close: () => {
      for (const connection of connections) connection.close();
    },
  };
}
