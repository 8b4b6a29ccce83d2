/** The warning about keys that a restore or an import has detached from nonexistent leases. */
import type { Key } from '@quorate/base';
import { type ByteString, printable, toText } from '../text/bytes.ts';

const listedKeysMax = 20;

/** Returns '' if there are no such keys. */
export function detachedKeysText(keys: readonly Key[]): ByteString {
  if (keys.length === 0) return '';
  const lines = keys.slice(0, listedKeysMax).map((key) => `  ${printable(toText(key))}\n`);
  if (keys.length > listedKeysMax) lines.push(`  and ${keys.length - listedKeysMax} more\n`);
  return (
    'Warning: these keys were attached to leases that do not exist. They now have no lease and will not expire, ' +
    `so delete those that you do not need:\n${lines.join('')}`
  );
}
