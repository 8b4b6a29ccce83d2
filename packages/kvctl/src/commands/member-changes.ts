/** The `member add`, `remove`, `update` and `promote` commands. */
import { formatId } from '@quorate/base';
import {
  MemberAddResponse,
  MemberPromoteResponse,
  MemberRemoveResponse,
  MemberUpdateResponse,
  type ResponseHeader,
} from '@quorate/proto';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, stringFlag } from '../flags.ts';
import { withSession } from '../session.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';
import { parseUint64 } from '../text/numbers.ts';
import { quote } from '../text/quote.ts';

export const addCommand: Command = command({
  name: 'add',
  usage: '<name> --peer-urls <urls>',
  summary: 'Registers a new member and prints its startup settings',
  flags: {
    peerUrls: stringFlag({ argument: 'urls', help: 'URLs at which other members will reach it, comma-separated' }),
    learner: booleanFlag({ help: 'add it as a non-voting learner' }),
  },
  run: async ({ args, flags, line, terminal }) => {
    const [name] = args;
    if (name === undefined) throw new ExitError(Exit.badArgs, 'member name not provided');
    if (args.length > 1) throw new ExitError(Exit.badArgs, tooMany(args));
    const urls = peerUrlsOf(flags);
    await withSession({ terminal, line }, async ({ client, format, call }) => {
      const show = format.response(MemberAddResponse, ({ header, member }) => {
        const kind = member?.isLearner === true ? ' as learner' : '';
        return memberLine(member?.id ?? 0n, `added${kind} to`, header);
      });
      const response = await client.cluster.memberAdd(urls, { isLearner: flags.learner }, call);
      show(response);
      if (format.name === 'simple') terminal.out(settingsOf(response, name, flags.peerUrls));
    });
  },
});

export const removeCommand: Command = command({
  name: 'remove',
  usage: '<member-id>',
  summary: 'Permanently removes a member',
  run: async ({ args, line, terminal }) => {
    const id = memberIdOf(args);
    await withSession({ terminal, line }, async ({ client, format, call }) => {
      const show = format.response(MemberRemoveResponse, ({ header }) => memberLine(id, 'removed from', header));
      show(await client.cluster.memberRemove(id, call));
    });
  },
});

export const updateCommand: Command = command({
  name: 'update',
  usage: '<member-id> --peer-urls <urls>',
  summary: 'Changes the peer URLs of a member',
  flags: { peerUrls: stringFlag({ argument: 'urls', help: 'new peer URLs, comma-separated' }) },
  run: async ({ args, flags, line, terminal }) => {
    const id = memberIdOf(args);
    const urls = peerUrlsOf(flags);
    await withSession({ terminal, line }, async ({ client, format, call }) => {
      const show = format.response(MemberUpdateResponse, ({ header }) => memberLine(id, 'updated in', header));
      show(await client.cluster.memberUpdate(id, urls, call));
    });
  },
});

export const promoteCommand: Command = command({
  name: 'promote',
  usage: '<member-id>',
  summary: 'Turns a learner into a voting member',
  more: 'A learner can be promoted once it has replicated at least 90% of the log of the leader,\nand lacks at most 10,000 entries.\n',
  run: async ({ args, line, terminal }) => {
    const id = memberIdOf(args);
    await withSession({ terminal, line }, async ({ client, format, call }) => {
      const show = format.response(MemberPromoteResponse, ({ header }) => memberLine(id, 'promoted in', header));
      show(await client.cluster.memberPromote(id, call));
    });
  },
});

/** Formats the result line, with IDs padded like Go's `%16x`. */
function memberLine(id: bigint, what: string, header: ResponseHeader | undefined): string {
  const cluster = formatId(header?.clusterId ?? 0n).padStart(16);
  return `Member ${formatId(id).padStart(16)} ${what} cluster ${cluster}\n`;
}

function memberIdOf(args: readonly ByteString[]): bigint {
  const [text, ...more] = args;
  if (text === undefined || more.length > 0) throw new ExitError(Exit.badArgs, 'member ID is not provided');
  try {
    return parseUint64(text, 16);
  } catch (error) {
    throw new ExitError(Exit.badArgs, `bad member ID arg (${(error as Error).message}), expecting ID in Hex`);
  }
}

/** Parses `--peer-urls` with the same validation as etcd's client library. */
function peerUrlsOf({ peerUrls }: { readonly peerUrls: ByteString }): string[] {
  if (peerUrls === '') throw new ExitError(Exit.badArgs, 'member peer urls not provided');
  return peerUrls.split(',').map((url) => checkedUrl(toText(url).trim()));
}

function checkedUrl(url: string): string {
  // Go's URL parser treats the text before a colon as a scheme, and fails if it is not a valid one.
  if (/^[^/]*:/.test(url) && !/^[a-z][a-z0-9+.-]*:/i.test(url)) {
    const text = fromText(url);
    throw new ExitError(Exit.error, `parse ${quote(text)}: first path segment in URL cannot contain colon`);
  }
  const shape = /^(?:(https?|unixs?):\/\/)?([^/]*)(\/.*)?$/i.exec(url);
  const [, scheme, host = '', path] = shape ?? [];
  if (scheme === undefined) {
    throw new ExitError(Exit.error, `URL scheme must be http, https, unix, or unixs: ${fromText(url)}`);
  }
  if (/^http/i.test(scheme) && !/^(?:\[[^\]]*\]|[^:[\]]*):[^:]*$/.test(host)) {
    throw new ExitError(Exit.error, `URL address does not have the form "host:port": ${fromText(url)}`);
  }
  if (path !== undefined) throw new ExitError(Exit.error, `URL must not contain a path: ${fromText(url)}`);
  return url;
}

function tooMany(args: readonly ByteString[]): ByteString {
  const urls = args.filter((arg) => /^http/i.test(arg)).map((arg) => `, did you mean --peer-urls=${arg}`);
  return `too many arguments${urls.join('')}`;
}

/**
 * Formats the startup settings of the new member as ETCD_ variables, like etcdctl, and then as KVD_
 * variables.
 */
function settingsOf({ member, members }: MemberAddResponse, name: ByteString, peerUrls: ByteString): ByteString {
  const cluster = members.flatMap((one) =>
    one.peerURLs.map((url) => `${one.id === member?.id ? name : fromText(one.name)}=${fromText(url)}`),
  );
  const settings = [
    `NAME=${quote(name)}`,
    `INITIAL_CLUSTER=${quote(cluster.join(','))}`,
    `INITIAL_ADVERTISE_PEER_URLS=${quote(peerUrls)}`,
    'INITIAL_CLUSTER_STATE="existing"',
  ];
  return ['ETCD_', 'KVD_'].map((prefix) => `\n${settings.map((line) => `${prefix}${line}\n`).join('')}`).join('');
}
