/** Deletes all keys under a prefix, even if a member's memory limit does not allow that in one write. */
import type { CallOptions, ValueSpace } from '@quorate/client';
import { isTooLarge, keyRange, within } from '@quorate/client/internal';

/** The number of keys in the first part. It is halved whenever a member rejects a part. */
const partKeysMax = 10_000;

/** Deletes the keys in [key, end), and returns their number. */
export type DeleteRange = (key: Buffer, end: Buffer, call: CallOptions) => Promise<number>;

/**
 * Returns the number of deleted keys. The delete is atomic unless the member rejects it as too
 * large, in which case it proceeds in key order.
 */
export async function deletePrefix(
  db: ValueSpace,
  prefix: string,
  call: CallOptions = {},
  deleteRange: DeleteRange = async (key, end, options) => (await db.kv.delete(key, { end }, options)).deleted,
): Promise<number> {
  const { key, rangeEnd } = keyRange(prefix, { prefix: true });
  try {
    return await deleteRange(key, rangeEnd!, call);
  } catch (error) {
    if (!isTooLarge(error)) throw error;
  }
  const limits = { timeoutMs: call.timeoutMs, signal: call.signal };
  return within(db, limits, (signal) => deleteInParts(db, prefix, { ...call, signal }, deleteRange));
}

async function deleteInParts(
  db: ValueSpace,
  prefix: string,
  call: CallOptions,
  deleteRange: DeleteRange,
): Promise<number> {
  const range = keyRange(prefix, { prefix: true });
  let from = range.key;
  let limit = partKeysMax;
  let deleted = 0;
  for (;;) {
    try {
      const { kvs, more } = await db.kv.get(from, { end: range.rangeEnd!, keysOnly: true, limit }, call);
      if (kvs.length === 0) return deleted;
      const end = Buffer.concat([kvs.at(-1)!.key, Buffer.of(0)]);
      deleted += await deleteRange(from, end, call);
      if (!more) return deleted;
      from = end;
    } catch (error) {
      if (!isTooLarge(error) || limit === 1) throw error;
      limit = Math.ceil(limit / 2);
    }
  }
}
