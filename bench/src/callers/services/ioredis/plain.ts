/** Plain SET and GET. */
import { redis } from './connect.ts';

export function put(key: string, value: string): Promise<unknown> {
  return redis.set(key, value);
}

export function get(key: string): Promise<unknown> {
  return redis.get(key);
}
