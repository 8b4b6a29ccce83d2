/** `elect`: campaigns in an election until interrupted, or observes one. */
import { Election } from '@quorate/client';
import { RangeResponse } from '@quorate/proto';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag } from '../flags.ts';
import { hold, untilStopped } from '../hold.ts';
import { type Session, withSession } from '../session.ts';
import { type ByteString, toBytes } from '../text/bytes.ts';

/** Session TTL in seconds. As in etcdctl, it is not configurable. */
const ttl = 60;

export const electCommand: Command = command({
  name: 'elect',
  usage: '<election> [proposal]',
  summary: 'Campaigns in a leader election, or follows its leader',
  flags: { listen: booleanFlag({ short: 'l', help: 'print the leader instead of campaigning' }) },
  more: `With a proposal, prints the key and the proposal once elected, and resigns on SIGINT or SIGTERM.
With --listen, prints the key and proposal of the leader whenever they change.
`,
  run: async ({ args, flags, line, terminal }) => {
    const [name, proposal] = args;
    if (name === undefined || args.length > 2) {
      throw badArgs('elect takes one election name argument and an optional proposal argument');
    }
    if (proposal === undefined && !flags.listen) throw badArgs('no proposal argument but -l not set');
    if (proposal !== undefined && flags.listen) throw badArgs('proposal given but -l is set');
    await withSession({ terminal, line, waits: true }, (session) =>
      proposal === undefined ? observe(session, name) : campaign(session, name, proposal),
    );
  },
});

async function campaign(session: Session, name: ByteString, proposal: ByteString): Promise<void> {
  const { client, call, format } = session;
  const show = format.response(RangeResponse, (response) => format.text.get(response));
  const expired = 'elect: session expired';
  await hold(session, { ttl, lost: expired }, async (holding) => {
    const election = new Election(holding.lease, toBytes(name));
    await election.campaign(toBytes(proposal), { signal: holding.stop });
    show(await client.kv.get(election.position!.key, {}, call));
    await untilStopped(holding, expired);
    await election.resign(call);
  });
}

/** Prints each new leader. Observing needs no lease, but an Election requires a session. */
async function observe(session: Session, name: ByteString): Promise<void> {
  const { format } = session;
  const show = format.response(RangeResponse, (response) => format.text.get(response));
  await hold(session, { ttl, lost: 'elect: observer lost' }, async ({ lease, stop }) => {
    const election = new Election(lease, toBytes(name));
    try {
      for await (const { kv, header } of election.observe({ signal: stop })) {
        show(RangeResponse.create({ header, kvs: [kv] }));
      }
    } catch (error) {
      if (!stop.aborted) throw error;
    }
  });
}

function badArgs(message: string): ExitError {
  return new ExitError(Exit.badArgs, message);
}
