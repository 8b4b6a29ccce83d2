/** Links to the view of queues and schedules. */
import type { QueueLocation } from '../keys/queues.ts';
import { urlOf } from '../route.ts';
import { type ByteString, fromText } from '../text/bytes.ts';

/** Without `queue`, links to the overview of the namespace. */
export function queuesUrl(namespace: ByteString, queue: ByteString = ''): string {
  return urlOf('queues', { namespace: namespace || undefined, queue: queue || undefined });
}

export function queueUrl({ namespace, keys }: QueueLocation): string {
  return queuesUrl(namespace, fromText(keys.name));
}
