/**
 * `move-leader`: finds the leader among the endpoints, and transfers leadership to another voter.
 */
import { formatId } from '@quorate/base';
import { errorText } from '@quorate/client/internal';
import { MoveLeaderResponse } from '@quorate/proto';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { type Session, withSession } from '../session.ts';
import { fromText } from '../text/bytes.ts';
import { parseUint64 } from '../text/numbers.ts';

export const moveLeaderCommand: Command = command({
  name: 'move-leader',
  usage: '<member-id>',
  summary: 'Makes another voting member the leader',
  run: async ({ args, line, terminal }) => {
    const [text, ...more] = args;
    if (text === undefined || more.length > 0) {
      throw new ExitError(Exit.badArgs, 'move-leader command needs 1 argument');
    }
    const target = targetOf(text);
    await withSession({ terminal, line }, async (session) => {
      const show = session.format.response(
        MoveLeaderResponse,
        (_, from: bigint) => `Leadership transferred from ${formatId(from)} to ${formatId(target)}\n`,
      );
      const { id, endpoint } = await findLeader(session);
      show(await session.client.maintenance.moveLeader(target, { ...session.call, endpoint }), id);
    });
  },
});

function targetOf(text: string): bigint {
  try {
    return parseUint64(text, 16);
  } catch (error) {
    throw new ExitError(Exit.badArgs, (error as Error).message);
  }
}

/**
 * Finds the leader, skipping endpoints that do not respond. If no leader is found, those endpoints
 * are reported, and the failure does not count as an argument error.
 */
async function findLeader({ client, call, terminal }: Session): Promise<{ id: bigint; endpoint: string }> {
  const { endpoints } = client;
  const failures = new Map<string, unknown>();
  const attempts = endpoints.map(async (endpoint) => {
    try {
      const { header, leader } = await client.maintenance.status(endpoint, call);
      if (header?.memberId === leader) return { id: leader, endpoint };
    } catch (error) {
      failures.set(endpoint, error);
    }
    throw new Error('not the leader');
  });
  try {
    return await Promise.any(attempts);
  } catch {
    for (const [endpoint, error] of failures) {
      terminal.err(fromText(`Failed to get the status of endpoint ${endpoint} (${errorText(error)})\n`));
    }
  }
  const [failure] = failures.values();
  if (failures.size === endpoints.length) throw failure;
  const code = failure === undefined ? Exit.badArgs : Exit.error;
  throw new ExitError(code, `no leader endpoint given at [${endpoints.map(fromText).join(' ')}]`);
}
