/** Plain puts and linearizable gets. */
import { etcd } from './connect.ts';

export function put(key: string, value: string): Promise<unknown> {
  return etcd.put(key).value(value).exec();
}

export function get(key: string): Promise<unknown> {
  return etcd.get(key).string();
}
