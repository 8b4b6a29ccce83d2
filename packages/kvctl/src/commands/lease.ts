/** The `lease grant`, `revoke`, `timetolive`, `list` and `keep-alive` commands. */

import { LeaseLostError } from '@quorate/client';
import { deadlineError } from '@quorate/client/internal';
import {
  LeaseGrantResponse,
  LeaseKeepAliveResponse,
  LeaseLeasesResponse,
  LeaseRevokeResponse,
  LeaseTimeToLiveResponse,
} from '@quorate/proto';
import { type Command, command, group } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag } from '../flags.ts';
import { orFail, type Session, withSession } from '../session.ts';
import { type ByteString, fromBytes } from '../text/bytes.ts';
import { clampToNumber, parseInt64 } from '../text/numbers.ts';

const grantCommand: Command = command({
  name: 'grant',
  usage: '<ttl>',
  summary: 'Creates a lease with a TTL in seconds',
  run: async ({ args, line, terminal }) => {
    if (args.length !== 1) throw new ExitError(Exit.badArgs, 'lease grant command needs TTL argument');
    const ttl = parseTtl(args[0]!);
    await withSession({ terminal, line }, async (session) => {
      const show = session.format.response(
        LeaseGrantResponse,
        ({ id, ttl }) => `lease ${leaseHex(id)} granted with TTL(${ttl}s)\n`,
      );
      const pending = session.client.lease.grant(ttl, {}, session.call);
      show(await orFail(session, pending, { code: Exit.error, doing: 'grant lease' }));
    });
  },
});

const revokeCommand: Command = command({
  name: 'revoke',
  usage: '<lease-id>',
  summary: 'Revokes a lease and deletes its keys',
  run: async ({ args, line, terminal }) => {
    if (args.length !== 1) throw new ExitError(Exit.badArgs, 'lease revoke command needs 1 argument');
    const id = parseLeaseId(args[0]!);
    await withSession({ terminal, line }, async (session) => {
      const show = session.format.response(LeaseRevokeResponse, () => `lease ${leaseHex(id)} revoked\n`);
      const pending = session.client.lease.revoke(id, session.call);
      show(await orFail(session, pending, { code: Exit.error, doing: 'revoke lease' }));
    });
  },
});

const timeToLiveCommand: Command = command({
  name: 'timetolive',
  usage: '<lease-id>',
  summary: 'Shows the granted and remaining TTL of a lease',
  flags: { keys: booleanFlag({ help: 'also list the keys attached to the lease' }) },
  run: async ({ args, flags, line, terminal }) => {
    if (args.length !== 1) throw new ExitError(Exit.badArgs, 'lease timetolive command needs lease ID as argument');
    const id = parseLeaseId(args[0]!);
    await withSession({ terminal, line }, async (session) => {
      const show = session.format.response(LeaseTimeToLiveResponse, (response) => leaseLine(response, flags.keys));
      const pending = session.client.lease.timeToLive(id, flags, session.call);
      show(await orFail(session, pending, { code: Exit.badConnection }));
    });
  },
});

const listCommand: Command = command({
  name: 'list',
  summary: 'Prints the IDs of all leases',
  run: ({ line, terminal }) =>
    withSession({ terminal, line }, async (session) => {
      const show = session.format.response(
        LeaseLeasesResponse,
        ({ leases }) => `found ${leases.length} leases\n${leases.map(({ id }) => `${leaseHex(id)}\n`).join('')}`,
      );
      const pending = session.client.lease.list(session.call);
      show(await orFail(session, pending, { code: Exit.badConnection }));
    }),
});

const keepAliveCommand: Command = command({
  name: 'keep-alive',
  usage: '<lease-id>',
  summary: 'Renews a lease until interrupted',
  flags: { once: booleanFlag({ help: 'renew the lease once and exit' }) },
  run: async ({ args, flags, line, terminal }) => {
    if (args.length !== 1) throw new ExitError(Exit.badArgs, 'lease keep-alive command needs lease ID as argument');
    const id = parseLeaseId(args[0]!);
    await withSession({ terminal, line, waits: !flags.once }, async (session) => {
      if (!flags.once) {
        await keepAlive(session, id);
        return;
      }
      const show = session.format.response(LeaseKeepAliveResponse, renewalLine);
      show(await orFail(session, session.client.lease.keepAliveOnce(id, session.call), { code: Exit.badConnection }));
    });
  },
});

export const leaseCommand: Command = group({
  name: 'lease',
  summary: 'Manages leases',
  commands: [grantCommand, revokeCommand, timeToLiveCommand, listCommand, keepAliveCommand],
});

/** Renews the lease until it expires or is revoked, which does not count as a failure. */
async function keepAlive(session: Session, id: bigint): Promise<void> {
  const { client, format, terminal, call } = session;
  const show = format.response(LeaseKeepAliveResponse, renewalLine);
  const firstResponse = new AbortController();
  const late = (): void => firstResponse.abort(deadlineError({ endpoint: '', sent: false }));
  // The TTL is unknown until the first response, so the command timeout bounds that wait.
  const timer = terminal.io.clock.after(call.timeoutMs ?? 0, late);
  try {
    for await (const response of client.lease.keepAlive(id, { signal: firstResponse.signal })) {
      timer.cancel();
      show(response);
    }
  } catch (error) {
    if (!(error instanceof LeaseLostError)) await orFail(session, Promise.reject(error), { code: Exit.badConnection });
  } finally {
    timer.cancel();
  }
  if (format.name === 'simple') terminal.out(`lease ${leaseHex(id)} expired or revoked.\n`);
}

/** Formats a lease ID like Go's `%016x` for a signed 64-bit integer. */
function leaseHex(id: bigint): string {
  const signed = BigInt.asIntN(64, id);
  return signed < 0n ? `-${(-signed).toString(16).padStart(15, '0')}` : signed.toString(16).padStart(16, '0');
}

function leaseLine({ id, ttl, grantedTTL, keys }: LeaseTimeToLiveResponse, showKeys: boolean): ByteString {
  if (grantedTTL === 0 && ttl === -1) return `lease ${leaseHex(id)} already expired\n`;
  const attached = showKeys ? `, attached keys([${keys.map(fromBytes).join(' ')}])` : '';
  return `lease ${leaseHex(id)} granted with TTL(${grantedTTL}s), remaining(${ttl}s)${attached}\n`;
}

function renewalLine({ id, ttl }: LeaseKeepAliveResponse): string {
  return `lease ${leaseHex(id)} keepalived with TTL(${ttl})\n`;
}

function parseTtl(text: ByteString): number {
  try {
    return clampToNumber(parseInt64(text, 10));
  } catch (error) {
    throw new ExitError(Exit.badArgs, `bad TTL (${(error as Error).message})`);
  }
}

function parseLeaseId(text: ByteString): bigint {
  try {
    return BigInt.asUintN(64, parseInt64(text, 16));
  } catch (error) {
    throw new ExitError(Exit.badArgs, `bad lease ID arg (${(error as Error).message}), expecting ID in Hex`);
  }
}
