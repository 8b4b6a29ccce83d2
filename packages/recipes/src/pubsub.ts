/**
 * Publish/subscribe messaging that loses and duplicates nothing in a failover.
 *
 * @module pubsub
 */

import { inspect } from 'node:util';
import type { Limits, ValueSpace } from '@quorate/client';
import { checkArgumentCount, limitNames, type OptionTable, parseOptions } from '@quorate/client/internal';
import { toPayload } from './pubsub/format.ts';
import { Publisher } from './pubsub/publisher.ts';
import { type MessageHandler, type SubscribeOptions, Subscriber, type Subscription } from './pubsub/subscriber.ts';
import { checkSpace } from './shared/check-space.ts';

export type { MessageHandler, SubscribeOptions, Subscription };

const subscribeNames: OptionTable<SubscribeOptions> = {
  ...limitNames,
  prefix: 'flag',
  onGap: 'callback',
  onProblem: 'callback',
};

/**
 * Sends a JSON value or a `Uint8Array` to the current subscribers of a channel, and resolves when it
 * is committed. Concurrent calls on one handle share writes and keep their order. An outage is
 * retried until the timeout, 15 s by default. A message whose call rejects is delivered at most once.
 *
 * It rejects with `tooManyRequests` when 32 MiB of messages are waiting on the handle, and with
 * `noSpace` when the store is full. Messages above 1.5 MiB have a separate limit of 128 MiB.
 *
 * @example
 * ```ts
 * await publish(db, 'orders/created', { id: 7 });
 * ```
 */
export async function publish(
  db: ValueSpace,
  channel: string,
  message: unknown,
  options: Limits = {},
  ...extra: never[]
): Promise<void> {
  checkArgumentCount('publish(db, channel, message, options)', extra);
  checkSpace('publish', db);
  checkChannel(channel, false);
  const limits = parseOptions('publish', options, limitNames);
  limits.signal?.throwIfAborted();
  await Publisher.of(db).publish(channel, toPayload(message), limits);
}

/**
 * Calls `handler` with each message of a channel. Once the promise resolves, the handler receives
 * every later message exactly once and in order, unless {@link SubscribeOptions.onGap} is called.
 *
 * @example
 * ```ts
 * const subscription = await subscribe(db, 'orders/', (order, channel) => console.log(channel, order), { prefix: true });
 * ```
 */
export async function subscribe<Message = unknown>(
  db: ValueSpace,
  channel: string,
  handler: MessageHandler<Message>,
  options: SubscribeOptions = {},
  ...extra: never[]
): Promise<Subscription> {
  checkArgumentCount('subscribe(db, channel, handler, options)', extra);
  checkSpace('subscribe', db);
  const parsed = parseOptions('subscribe', options, subscribeNames);
  checkChannel(channel, parsed.prefix === true);
  if (typeof handler !== 'function') throw new TypeError(`subscribe needs a handler function, not ${inspect(handler)}`);
  const subscriber = new Subscriber(db, channel, handler as MessageHandler<unknown>, parsed);
  await subscriber.start();
  return subscriber;
}

/** Rejects unpaired surrogates too, because UTF-8 would map different channels to one key. */
function checkChannel(channel: unknown, isPrefix: boolean): void {
  if (typeof channel === 'string' && (isPrefix || channel !== '') && !/\p{Surrogate}/u.test(channel)) return;
  throw new TypeError(`a channel must be a non-empty, well-formed string, not ${inspect(channel)}`);
}
