/** Measures the CPU time that a server spends on a large range request. */
import { Client } from '@quorate/client';
import { PutRequest, RequestOp, services } from '@quorate/proto';
import { H2Connection } from './load/h2-connection.ts';
import { listRequest } from './load/listers-process.ts';
import type { Server } from './servers.ts';
import { type Busiest, ThreadTimes } from './thread-times.ts';

export interface ListedKeys {
  /** The keys have the prefix `<name>/`. */
  readonly name: string;
  readonly count: number;
  readonly valueBytes: number;
}

/** Unmeasured lists that start the reader threads and trigger JIT compilation. */
const warmUpLists = 200;
/**
 * Time within which a member commits writes to its store. Later reads are served from the store.
 */
const commitMs = 1_000;

export async function fillKeys(server: Server, { name, count, valueBytes }: ListedKeys): Promise<void> {
  const client = new Client({ endpoints: [...server.endpoints] });
  const perTxn = Math.max(1, Math.min(100, Math.floor(1_000_000 / valueBytes)));
  for (let from = 0; from < count; from += perTxn) {
    const success = Array.from({ length: Math.min(perTxn, count - from) }, (_, i) => {
      const key = Buffer.from(`${name}/${String(from + i).padStart(10, '0')}`);
      const value = Buffer.alloc(valueBytes, (from + i) & 255);
      return RequestOp.create({ requestPut: PutRequest.create({ key, value }) });
    });
    await client.unary(services.kv.methods.txn, { success });
  }
  client.close();
  await new Promise((resolve) => setTimeout(resolve, commitMs));
}

/** Number of lists to measure, and number of concurrent clients (two per connection). */
export interface Listing {
  readonly lists: number;
  readonly clients: number;
}

/**
 * Writes the keys, lists them, and returns the CPU seconds per list. For kvd, `thread` is the main
 * thread, because the number of reader threads grows with the number of cores.
 */
export async function costOfList(server: Server, keys: ListedKeys, { lists, clients }: Listing): Promise<Busiest> {
  await fillKeys(server, keys);
  const open = (): Promise<H2Connection> => H2Connection.open(server.endpoints[0]!);
  const connections = await Promise.all(Array.from({ length: Math.ceil(clients / 2) }, open));
  const list = async (count: number): Promise<void> => {
    let left = count;
    const client = async (connection: H2Connection): Promise<void> => {
      while (left-- > 0) {
        const bytes = await connection.drain(services.kv.methods.range.path, listRequest(keys.name));
        if (bytes < keys.count * keys.valueBytes) throw new Error('the range response is missing keys');
      }
    };
    await Promise.all(Array.from({ length: clients }, (_, i) => client(connections[i >> 1]!)));
  };
  const times = new ThreadTimes(server.pids);
  await list(warmUpLists);
  times.begin();
  await list(lists);
  times.end();
  for (const connection of connections) connection.close();
  const { member, thread: busiest } = times.busiest;
  const thread = server.kind === 'kvd' ? times.mainThread : busiest;
  return { thread: thread / lists, member: member / lists };
}
