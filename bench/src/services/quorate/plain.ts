/** A plain put. */
import { db } from './connect.ts';

export function put(key: string, value: string): Promise<unknown> {
  return db.kv.put(key, value);
}
