/** `make-mirror`: copies keys to another cluster, then replicates every change. */
import type { FlagValues, Timer } from '@quorate/base';
import { Mirror, op, type WatchUpdate } from '@quorate/client';
import { EventEventType, type RequestOp } from '@quorate/proto';
import { type Command, command } from '../command.ts';
import { resolveCredentials } from '../credentials.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, numberFlag, splitList, stringFlag } from '../flags.ts';
import type { Terminal } from '../io.ts';
import { MirrorWriter } from '../mirror-writer.ts';
import { type Session, withSession } from '../session.ts';
import { type ByteString, toBytes } from '../text/bytes.ts';

/** Interval between progress reports. */
const reportMs = 30_000;

const mirrorFlags = {
  prefix: stringFlag({ argument: 'prefix', help: 'mirror only keys with this prefix' }),
  rev: numberFlag({ argument: 'revision', help: 'mirror only changes from this revision on (0: copy all keys first)' }),
  maxTxnOps: numberFlag({
    argument: 'number',
    value: 128,
    help: 'limit on operations per transaction at the destination',
  }),
  destPrefix: stringFlag({
    argument: 'prefix',
    help: 'replace --prefix with this prefix at the destination',
  }),
  noDestPrefix: booleanFlag({ help: 'remove --prefix from the keys at the destination' }),
  destCert: stringFlag({ argument: 'file', help: 'TLS client certificate for the destination' }),
  destKey: stringFlag({ argument: 'file', help: 'private key for --dest-cert' }),
  destCacert: stringFlag({ argument: 'file', help: 'CA certificates for verifying the destination' }),
  destUser: stringFlag({
    argument: 'name[:password]',
    help: 'user name for the destination; prompts for the password if none is given',
  }),
  destPassword: stringFlag({ argument: 'password', help: 'password for --dest-user' }),
  destInsecureTransport: booleanFlag({
    value: true,
    help: 'disable TLS for the destination unless a certificate or an https endpoint is given',
  }),
};

export const makeMirrorCommand: Command = command({
  name: 'make-mirror',
  usage: '<destination>',
  summary: 'Continuously replicates keys to another cluster',
  flags: mirrorFlags,
  more: `Copies all keys and then follows their changes. A revision with at most --max-txn-ops changes is
written in one transaction. Leases are not copied. Prints the number of changes written every 30
seconds. Exits with an error, and must be restarted, if a write is rejected or has an unknown
outcome, or if the history it needs was compacted.

Example:
  kvctl make-mirror --prefix services/ --dest-prefix backup/services/ 127.0.0.1:12379
`,
  run: async ({ args, flags, line, terminal }) => {
    const [destination] = args;
    if (destination === undefined || args.length !== 1) {
      throw new ExitError(Exit.badArgs, 'make-mirror takes one destination argument');
    }
    if (flags.noDestPrefix && flags.destPrefix !== '') {
      const choose = '`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one';
      throw new ExitError(Exit.badArgs, choose);
    }
    const prefix = flags.noDestPrefix ? '' : flags.destPrefix === '' ? flags.prefix : flags.destPrefix;
    await withSession({ terminal, line, waits: true }, (session) => mirror(session, flags, { destination, prefix }));
  },
});

interface Destination {
  /** Comma-separated endpoints of the destination cluster. */
  readonly destination: ByteString;
  /** Prefix that replaces the source prefix. */
  readonly prefix: ByteString;
}

/** Mirrors until an error occurs. Never resolves. */
async function mirror(
  session: Session,
  flags: FlagValues<typeof mirrorFlags>,
  { destination, prefix }: Destination,
): Promise<void> {
  const { client, terminal } = session;
  const { destUser: user, destPassword: password } = flags;
  const connection = {
    ...(await resolveCredentials({ user, password }, terminal, {
      prompt: 'Destination Password: ',
      userFlag: '--dest-user',
    })),
    authJwtToken: '',
    endpoints: splitList(destination),
    cert: flags.destCert,
    key: flags.destKey,
    cacert: flags.destCacert,
    insecureTransport: flags.destInsecureTransport,
  };
  const target = session.openDestination(connection);
  const from = toBytes(flags.prefix);
  const to = toBytes(prefix);
  const there = (key: Buffer): Buffer => Buffer.concat([to, key.subarray(from.length)]);
  const writer = new MirrorWriter(target.kv, Math.max(flags.maxTxnOps, 1));
  const reports = new Reports(terminal, writer);
  const since = Math.max(flags.rev - 1, 0);
  const source = new Mirror(client, { prefix: from, revision: since });
  try {
    if (since === 0) {
      for await (const kvs of source.base()) await writer.write(kvs.map(({ key, value }) => op.put(there(key), value)));
    }
    for await (const update of source.updates()) {
      for (const ops of changesOf(update, there)) await writer.write(ops);
    }
  } finally {
    reports.stop();
  }
  throw new ExitError(Exit.error, 'the watch on the source cluster was closed');
}

/** Converts watch events to write operations, grouped by revision. */
function changesOf(update: WatchUpdate, there: (key: Buffer) => Buffer): RequestOp[][] {
  const byRevision = new Map<number, RequestOp[]>();
  for (const { type, kv } of update.kind === 'events' ? update.events : []) {
    if (kv === undefined) continue;
    const key = there(kv.key);
    const change = type === EventEventType.DELETE ? op.delete(key) : op.put(key, kv.value);
    const ops = byRevision.get(kv.modRevision);
    if (ops === undefined) byRevision.set(kv.modRevision, [change]);
    else ops.push(change);
  }
  return [...byRevision.values()];
}

/** Periodically prints the number of changes written. */
class Reports {
  readonly #terminal: Terminal;
  readonly #writer: MirrorWriter;
  #timer: Timer;

  constructor(terminal: Terminal, writer: MirrorWriter) {
    this.#terminal = terminal;
    this.#writer = writer;
    this.#timer = this.#next();
  }

  stop(): void {
    this.#timer.cancel();
  }

  #next(): Timer {
    return this.#terminal.io.clock.after(reportMs, () => {
      this.#terminal.out(`${this.#writer.written}\n`);
      this.#timer = this.#next();
    });
  }
}
