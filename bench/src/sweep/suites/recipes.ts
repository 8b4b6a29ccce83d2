/** The recipes of an embedded member, beside BullMQ, rate-limiter-flexible and plain Redis commands. */
import { below, Data, listOf, unique } from '../data.ts';
import { checkCount, type Row, type Suite, withCallers } from '../suite.ts';
import { type JobQueue, openRecipes, type Recipes } from './recipe-stores.ts';

interface Loaded extends Recipes {
  readonly data: Data;
  /** Has {@link longQueueSize} jobs, and never changes. */
  readonly longQueue: JobQueue;
  readonly jobIds: readonly string[];
  readonly growingQueue: JobQueue;
}

const longQueueSize = 20_000;
const sessionCount = 1_000;
const hotEntryCount = 100;
const messageCount = 500;
const job = { to: 'ada@example.org', text: 'x'.repeat(100) };
const jobs = (count: number): object[] => listOf(count, () => job);

export const recipes: Suite<Loaded> = {
  name: 'recipes',
  peer: 'redis',
  defaultSetups: ['owner', 'second'],
  optionalSetups: ['thread', 'synced-redis'],
  async open(options) {
    const [store, data] = [await openRecipes(options), new Data(options)];
    const longQueue = store.queue('long');
    const jobIds = await Promise.all(jobs(100).map(longQueue.add));
    await longQueue.addAll(jobs(longQueueSize - jobIds.length));
    await Promise.all(listOf(sessionCount, (i) => store.setSession(`session${i}`)));
    return { ...store, data, longQueue, jobIds, growingQueue: store.queue('growing') };
  },
  rows: [
    {
      name: 'queue counts, 20,000 jobs',
      call: async ({ longQueue }) => checkCount(await longQueue.countReady(), longQueueSize),
    },
    { name: 'queue list, first 20', call: async ({ longQueue }) => checkCount(await longQueue.list(20), 20) },
    {
      name: 'queue list, all 20,000',
      call: async ({ longQueue }) => checkCount(await longQueue.list(), longQueueSize),
    },
    { name: 'queue get', call: ({ longQueue, jobIds }) => longQueue.get(jobIds[below(jobIds.length)]!) },
    ...withCallers<Loaded>(100, { name: 'queue add', call: ({ growingQueue }) => growingQueue.add(job) }),
    { name: 'queue addAll 5,000', prepare: ({ queue }) => ({ run: () => queue(unique('bulk')).addAll(jobs(5_000)) }) },
    {
      name: 'queue clear 5,000',
      async prepare({ queue }) {
        const filled = queue(unique('bulk'));
        await filled.addAll(jobs(5_000));
        return { run: filled.clear, cleanUp: async () => checkCount(await filled.countReady(), 0) };
      },
    },
    ...withCallers<Loaded>(100, { name: 'rate limiter', call: ({ consume }) => consume(`address${below(10_000)}`) }),
    {
      name: 'cache hit',
      setUp: ({ setCached, data }) => Promise.all(listOf(hotEntryCount, (i) => setCached(`hot${i}`, data.value()))),
      call: ({ getCached }) => getCached(`hot${below(hotEntryCount)}`, failToLoad),
    },
    ...withCallers<Loaded>(100, {
      name: 'cache miss and load',
      call: ({ getCached, data }) => getCached(unique('miss'), () => data.value()),
    }),
    ...withCallers<Loaded>(100, {
      name: 'cache set',
      call: ({ setCached, data }) => setCached(`set${below(10_000)}`, data.value()),
    }),
    ...withCallers<Loaded>(100, {
      name: 'session get and touch',
      call: ({ touchSession }) => touchSession(`session${below(sessionCount)}`),
    }),
    ...withCallers<Loaded>(100, {
      name: 'session set',
      call: ({ setSession }) => setSession(`session${below(sessionCount)}`),
    }),
    fanOut('pub/sub, 500 messages one at a time', 1, 1),
    fanOut('pub/sub, 500 messages at once to 50 subscribers', 50, messageCount),
  ],
};

function failToLoad(): never {
  throw new Error('a cache entry is missing');
}

/** Publishes each batch once all subscribers have received the previous one. */
function fanOut(name: string, subscriberCount: number, batchSize: number): Row<Loaded> {
  return {
    name,
    async prepare({ subscribe, publish, data }) {
      let onMessage = (): void => {};
      const closers = await Promise.all(listOf(subscriberCount, () => subscribe(() => onMessage())));
      return {
        async run() {
          for (let sent = 0; sent < messageCount; sent += batchSize) {
            let pending = subscriberCount * batchSize;
            const delivered = new Promise<void>((resolve) => {
              onMessage = () => {
                if (--pending === 0) resolve();
              };
            });
            await Promise.all([delivered, ...listOf(batchSize, () => publish(data.value()))]);
          }
        },
        cleanUp: () => Promise.all(closers.map((close) => close())),
      };
    },
  };
}
