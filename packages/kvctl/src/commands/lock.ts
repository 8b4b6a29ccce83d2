/** `lock`: holds a distributed lock until interrupted, or while a command runs. */
import { Mutex } from '@quorate/client';
import { RangeResponse } from '@quorate/proto';
import { childFailure } from '../child-failure.ts';
import { type Command, command } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { numberFlag } from '../flags.ts';
import { type Holding, hold, untilStopped } from '../hold.ts';
import type { Child } from '../io.ts';
import { type Session, withSession } from '../session.ts';
import { type ByteString, fromBytes, toBytes, toText } from '../text/bytes.ts';

export const lockCommand: Command = command({
  name: 'lock',
  usage: '<name> [command [args...]]',
  summary: 'Holds a distributed lock, optionally while running a command',
  flags: {
    ttl: numberFlag({
      argument: 'seconds',
      value: 10,
      help: 'lease TTL, after which the lock is released if kvctl crashes',
    }),
  },
  more: `Prints the lock key once the lock is acquired, and holds the lock until SIGINT or SIGTERM. With a
command, holds the lock while the command runs, forwards SIGTERM to it, and exits with its exit
code. The command receives the key in ETCD_LOCK_KEY, and a revision at which the lock was held in
ETCD_LOCK_REV. Put the command after '--' if it has flags.

Examples:
  kvctl lock jobs/backup
  kvctl lock jobs/backup --ttl 5 -- sh -c 'make backup'
`,
  run: async ({ args, flags, line, terminal }) => {
    const [name, ...words] = args;
    if (name === undefined) {
      throw new ExitError(Exit.badArgs, 'lock takes a lock name argument and an optional command to execute');
    }
    await withSession({ terminal, line, waits: true }, (session) => lock(session, { name, words, ttl: flags.ttl }));
  },
});

interface Lock {
  readonly name: ByteString;
  /** Command to run, or empty for none. */
  readonly words: readonly ByteString[];
  readonly ttl: number;
}

async function lock(session: Session, { name, words, ttl }: Lock): Promise<void> {
  const { client, call, format } = session;
  const show = format.response(RangeResponse, (response) => format.text.get(response));
  let child: Child | undefined;
  const options = {
    ttl,
    lost: 'mutex: session is expired',
    // The terminal already delivers SIGINT to the child, so only SIGTERM is forwarded.
    onInterrupt: (signal: 'SIGINT' | 'SIGTERM') => (signal === 'SIGTERM' ? child?.signal(signal) : undefined),
  };
  await hold(session, options, async (holding) => {
    const mutex = new Mutex(holding.lease, toBytes(name));
    await mutex.lock({ signal: holding.stop });
    // The value identifies this process, and is omitted to match etcdctl's output.
    const held = await client.kv.get(mutex.key, { keysOnly: true }, call);
    if (held.kvs.length === 0) throw new ExitError(Exit.error, 'lock lost on init');
    if (words.length === 0) {
      show(held);
      await untilStopped(holding, 'session expired');
      await mutex.unlock(call);
      return;
    }
    child = session.terminal.io.spawn(words.map(toText), lockVariables(mutex, held));
    await finish(session, { child, words, holding, unlock: () => mutex.unlock(call) });
  });
}

interface Running {
  readonly child: Child;
  readonly words: readonly ByteString[];
  readonly holding: Holding;
  readonly unlock: () => Promise<void>;
}

/**
 * Waits for the command to exit, then unlocks. A signal never releases the lock while the command
 * may still be running.
 */
async function finish({ terminal }: Session, { child, words, holding, unlock }: Running): Promise<void> {
  const warn = (): void => terminal.err('Warning: the lock was lost while the command was running\n');
  holding.lease.done.addEventListener('abort', warn, { once: true });
  const failure = childFailure(words[0]!, await child.ended);
  holding.lease.done.removeEventListener('abort', warn);
  if (failure === undefined) {
    await unlock();
    return;
  }
  // Report the command's failure rather than a failed unlock. Revoking the lease releases the lock
  // anyway.
  await unlock().catch(() => {});
  throw new ExitError(failure.code, failure.message);
}

function lockVariables({ key }: Mutex, { header }: RangeResponse): Record<string, string> {
  return { ETCD_LOCK_KEY: toText(fromBytes(key)), ETCD_LOCK_REV: String(header?.revision ?? 0) };
}
