/** Live settings built on quorate's `follow`. */
import type { LiveMap } from '@quorate/client';
import { db } from './connect.ts';

const { json } = db.namespace('setting/');

export const settings: LiveMap<unknown> = await json.follow('');

export async function set(name: string, value: unknown): Promise<void> {
  await json.put(name, value);
}
