/** A plain SET. */
import { redis } from './connect.ts';

export function put(key: string, value: string): Promise<unknown> {
  return redis.set(key, value);
}
