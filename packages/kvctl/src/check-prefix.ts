/**
 * Manages the key prefix of a `check` command, which must be empty beforehand and is deleted
 * afterward.
 */
import { Exit, ExitError } from './exit.ts';
import { shellWord } from './hint-command.ts';
import type { Session } from './session.ts';
import { type ByteString, toBytes } from './text/bytes.ts';
import { quote } from './text/quote.ts';

/** Timeout for each write of a check, and for its setup and cleanup requests. */
export const checkTimeoutMs = 30_000;

/** Returns a revision at which the prefix is empty. Throws ExitError if it has keys. */
export async function requireEmptyPrefix({ client, call, kvctl }: Session, prefix: ByteString): Promise<number> {
  const { kvs, header } = await client.kv.get(toBytes(prefix), { prefix: true, limit: 1 }, call);
  if (kvs.length === 0) return header.revision;
  const deletion = `${kvctl} del --prefix ${prefix.startsWith('-') ? '-- ' : ''}${shellWord(prefix)}`;
  // The empty prefix covers the whole store.
  const advice = prefix === '' ? 'Choose another --prefix' : `Delete with '${deletion}' first`;
  throw new ExitError(Exit.invalidInput, `prefix ${quote(prefix)} has keys. ${advice}`);
}

/** Deletes all keys with the prefix, and returns the revision of the deletion. */
export async function deleteAll({ client }: Session, prefix: ByteString): Promise<number> {
  const { header } = await client.kv.delete(toBytes(prefix), { prefix: true }, { timeoutMs: checkTimeoutMs });
  return header.revision;
}
