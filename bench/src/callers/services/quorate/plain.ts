/** Plain puts and linearizable gets. */
import { db } from './connect.ts';

export function put(key: string, value: string): Promise<unknown> {
  return db.text.put(key, value);
}

export function get(key: string): Promise<unknown> {
  return db.text.get(key);
}
