/** `get`: defines the flags and builds the range request, which `txn` also uses. */

import type { FlagValues } from '@quorate/base';
import type { GetOptions, SortOrder, SortTarget } from '@quorate/client';
import { type KeyValue, RangeResponse } from '@quorate/proto';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, numberFlag, stringFlag } from '../flags.ts';
import { rangeOptions } from '../key-range.ts';
import { withSession } from '../session.ts';
import { type ByteString, toBytes } from '../text/bytes.ts';
import { quote } from '../text/quote.ts';

const revision = { argument: 'revision' };

export const getFlags = {
  consistency: stringFlag({
    argument: 'l|s',
    value: 'l',
    help: 'read consistency: l for linearizable, s for serializable',
  }),
  order: stringFlag({ argument: 'order', help: 'sort direction: ASCEND or DESCEND (default: ASCEND)' }),
  sortBy: stringFlag({ argument: 'target', help: 'field to sort by: CREATE, KEY, MODIFY, VALUE or VERSION' }),
  limit: numberFlag({ argument: 'number', help: 'return at most this many keys (0: no limit)' }),
  prefix: booleanFlag({ help: 'get all keys with the prefix <key>' }),
  fromKey: booleanFlag({ help: 'get all keys greater than or equal to <key> in byte order' }),
  rev: numberFlag({ ...revision, help: 'revision to read at (0: latest)' }),
  keysOnly: booleanFlag({ help: 'print only keys' }),
  countOnly: booleanFlag({ help: 'print only the number of keys; requires -w fields' }),
  printValueOnly: booleanFlag({ help: 'print only values; requires -w simple' }),
  minCreateRev: numberFlag({ ...revision, help: 'only keys created at or after this revision' }),
  maxCreateRev: numberFlag({ ...revision, help: 'only keys created at or before this revision' }),
  minModRev: numberFlag({ ...revision, help: 'only keys modified at or after this revision' }),
  maxModRev: numberFlag({ ...revision, help: 'only keys modified at or before this revision' }),
  stream: booleanFlag({ help: 'stream the response in chunks, for large ranges; results are in key order' }),
};

export const getCommand: Command = command({
  name: 'get',
  usage: '<key> [range_end]',
  summary: 'Reads a key, or the keys in [key, range_end)',
  flags: getFlags,
  more: 'Examples:\n  kvctl get hello\n  kvctl get --prefix services/ --keys-only\n  kvctl get hello --rev 7 -w json\n',
  run: async ({ args, flags, line, terminal }) => {
    const { key, options } = getRequest(args, flags);
    await withSession({ terminal, line }, async ({ client, format, call }) => {
      if (flags.countOnly && format.name !== 'fields') {
        throw new ExitError(Exit.badArgs, '--count-only is only for `--write-out=fields`');
      }
      if (flags.printValueOnly && format.name !== 'simple') {
        throw new ExitError(Exit.badArgs, 'print-value-only is only for `--write-out=simple`');
      }
      const show = format.response(RangeResponse, (response) => format.text.get(response, flags.printValueOnly));
      const { kv } = client;
      show(await (flags.stream ? mergeChunks(kv.getStream(key, options, call)) : kv.get(key, options, call)));
    });
  },
});

/**
 * Merges a streamed range into one response. Only the last chunk has the fields other than keys.
 */
async function mergeChunks(parts: AsyncIterable<RangeResponse>): Promise<RangeResponse> {
  const kvs: KeyValue[] = [];
  let last = RangeResponse.create();
  for await (const part of parts) {
    for (const kv of part.kvs) kvs.push(kv);
    last = part;
  }
  return { ...last, kvs };
}

/** Builds a range request from the arguments and flags. Throws ExitError. */
export function getRequest(
  args: readonly ByteString[],
  flags: FlagValues<typeof getFlags>,
): { key: Buffer; options: GetOptions } {
  if (args.length === 0 || args.length > 2) {
    throw new ExitError(Exit.badArgs, 'get command needs one argument as key and an optional argument as range_end');
  }
  const range = rangeOptions(args, flags);
  if (flags.keysOnly && flags.countOnly) {
    throw new ExitError(Exit.badArgs, '`--keys-only` and `--count-only` cannot be set at the same time, choose one');
  }
  if (flags.consistency !== 'l' && flags.consistency !== 's') {
    throw new ExitError(Exit.badFeature, `unknown consistency flag ${quote(flags.consistency)}`);
  }
  return {
    key: toBytes(args[0]!),
    options: {
      ...range,
      serializable: flags.consistency === 's',
      limit: flags.limit,
      revision: Math.max(flags.rev, 0),
      order: sortOrder(flags.order),
      sortBy: sortTarget(flags.sortBy),
      keysOnly: flags.keysOnly,
      countOnly: flags.countOnly,
      minCreateRevision: flags.minCreateRev,
      maxCreateRevision: flags.maxCreateRev,
      minModRevision: flags.minModRev,
      maxModRevision: flags.maxModRev,
    },
  };
}

function sortOrder(text: ByteString): SortOrder {
  const orders: Readonly<Record<string, SortOrder>> = { '': 'NONE', ASCEND: 'ASCEND', DESCEND: 'DESCEND' };
  const order = orders[text.toUpperCase()];
  if (order === undefined) throw new ExitError(Exit.badFeature, `bad sort order ${text}`);
  return order;
}

function sortTarget(text: ByteString): SortTarget {
  const targets: Readonly<Record<string, SortTarget>> = {
    '': 'KEY',
    CREATE: 'CREATE',
    KEY: 'KEY',
    MODIFY: 'MOD',
    VALUE: 'VALUE',
    VERSION: 'VERSION',
  };
  const target = targets[text.toUpperCase()];
  if (target === undefined) throw new ExitError(Exit.badFeature, `bad sort target ${text}`);
  return target;
}
