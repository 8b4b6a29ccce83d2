/** Helpers shared by the `user` and `role` commands. */
import type { Auth, CallOptions } from '@quorate/client';
import { AuthUserAddResponse } from '@quorate/proto';
import type { Invocation } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { withSession } from '../session.ts';
import { type ByteString, fromText } from '../text/bytes.ts';

/** Sends one user or role change, and prints `text` in the simple format. */
export async function changeAccounts(
  { line, terminal }: Pick<Invocation<unknown>, 'line' | 'terminal'>,
  text: ByteString,
  change: (auth: Auth, call: CallOptions) => Promise<AuthUserAddResponse>,
): Promise<void> {
  await withSession({ terminal, line }, async ({ client, format, call }) => {
    // Reject an unsupported output format before making the change.
    const show = format.response(AuthUserAddResponse, () => `${text}\n`);
    show(await change(client.auth, call));
  });
}

/** Formats user or role names, one per line. */
export function nameLines(names: readonly string[]): ByteString {
  return names.map((name) => `${fromText(name)}\n`).join('');
}

/** Returns the single name argument of a command. Throws ExitError. */
export function onlyName(args: readonly ByteString[], kind: 'user' | 'role', command: string): ByteString {
  const [name, ...more] = args;
  if (name !== undefined && more.length === 0) return name;
  throw new ExitError(Exit.badArgs, `${kind} ${command} command requires ${kind} name as its argument`);
}
