/** Recognizes the keys that a recipe keeps consistent with others, and that a raw write would therefore corrupt. */
import {
  decodeJob,
  isSchema,
  lastOutcomeKey,
  lastRunKey,
  processPrefix,
  type QueueKeys,
  type ReadKeys,
  rootsOf,
} from '@quorate/recipes/browser';
import { type ByteString, toLossyText } from '../text/bytes.ts';
import { QueueLocation } from './queues.ts';

/** A key, or all keys with a prefix. */
export interface Target {
  readonly path: ByteString;
  readonly isPrefix: boolean;
}

export type Owner =
  | { readonly recipe: 'collection'; readonly root: ByteString }
  | { readonly recipe: 'queue'; readonly queue: QueueLocation }
  | { readonly recipe: 'sessions' };

/** Returns the value of the first key with each prefix, and omits the prefixes that have no key. */
export type ReadFirstValues = (prefixes: readonly ByteString[]) => Promise<readonly ByteString[]>;

/** Says why the page does not write the keys of each recipe, and what to do instead. */
export const ownerReasons: Readonly<Record<Owner['recipe'], string>> = {
  collection: 'a collection manages this data; change single records, or delete all records or the whole collection',
  queue: "a queue manages this data; use the actions on the queue's page, or delete the whole queue",
  sessions: 'endSessionsOf needs this data to log a user out; it expires with the sessions',
};

/** Returns undefined for a record of a collection, and for a prefix that covers all records or a whole queue. */
export async function ownerOf(target: Target, read: ReadKeys, readFirst: ReadFirstValues): Promise<Owner | undefined> {
  const { path, isPrefix } = target;
  for (const root of rootsOf(path)) {
    const isSomeRecords = isPrefix && path.startsWith(`${root}records/`) && path !== `${root}records/`;
    const isInternal = isSomeRecords || (path !== root && touches(target, [`${root}schema`, `${root}index/`]));
    if (isInternal && isSchema((await read([`${root}schema`]))[0]?.value)) return { recipe: 'collection', root };
  }
  for (const { index, 1: name } of path.matchAll(/(?=queue\/([^/]+)\/.)/gs)) {
    const queue = new QueueLocation(path.slice(0, index), toLossyText(name!));
    const parts = partsOf(queue.keys).map((part) => queue.absolute(part));
    if (touches(target, parts) && (await isQueue(queue, readFirst))) return { recipe: 'queue', queue };
  }
  return /(?<![a-z])session-user\//.test(path) ? { recipe: 'sessions' } : undefined;
}

/**
 * Nothing registers a queue, so its job records tell it from an application's keys with similar names.
 * Without any jobs, only the name does: `app/queue/` is a queue, and `task-queue/` is not.
 */
async function isQueue(queue: QueueLocation, readFirst: ReadFirstValues): Promise<boolean> {
  const groups = ['job', 'ready', 'delayed', 'active', 'dead', 'completed'] as const;
  const values = await readFirst(groups.map((group) => queue.absolute(queue.keys.list(group))));
  if (values.length === 0) return /(?:^|[/:])$/.test(queue.namespace);
  return values.some((value) => decodeJob(toLossyText(value)).isValid);
}

/** Each part is a key, or a prefix if it ends with a slash. */
function touches({ path, isPrefix }: Target, parts: readonly ByteString[]): boolean {
  return parts.some(
    (part) => (part.endsWith('/') ? path.startsWith(part) : path === part) || (isPrefix && part.startsWith(path)),
  );
}

/** Omits `paused` and `result/`, which can be deleted without any other key. */
function partsOf(keys: QueueKeys): string[] {
  const groups = ['job', 'ready', 'delayed', 'active', 'dead', 'completed', 'worker', 'inbox', 'expiry'] as const;
  return [
    ...groups.map((group) => keys.list(group)),
    ...(['lastCompleted', 'progress', 'held', 'cleared'] as const).map((group) => keys[group]('')),
    ...[processPrefix(keys), keys.prefix + lastRunKey, keys.prefix + lastOutcomeKey],
  ];
}
