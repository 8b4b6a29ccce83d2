/** The `auth enable`, `auth disable` and `auth status` commands. */
import type { CallOptions, Client } from '@quorate/client';
import { AuthStatusResponse, KvError, type KvErrorCode } from '@quorate/proto';
import { type Command, command, group } from '../command.ts';
import { type Session, withSession } from '../session.ts';

export const authCommand: Command = group({
  name: 'auth',
  summary: 'Manages authentication',
  commands: [
    subcommand('disable', 'Turns authentication off', async ({ client, call, terminal }) => {
      await client.auth.disable(call);
      terminal.out('Authentication Disabled\n');
    }),
    subcommand('enable', 'Turns authentication on', async ({ client, call, terminal }) => {
      await enable(client, call);
      terminal.out('Authentication Enabled\n');
    }),
    subcommand('status', 'Shows whether authentication is enabled', async ({ client, call, format }) => {
      const show = format.response(
        AuthStatusResponse,
        ({ enabled, authRevision }) => `Authentication Status: ${enabled}\nAuthRevision: ${authRevision}\n`,
      );
      show(await client.auth.status(call));
    }),
  ],
});

function subcommand(name: string, summary: string, run: (session: Session) => Promise<void>): Command {
  return command({
    name,
    summary,
    argsError: `auth ${name} command does not accept any arguments`,
    run: async ({ line, terminal }) => {
      await withSession({ terminal, line }, run);
    },
  });
}

/** Enables authentication, first granting the root role to the root user if it is missing. */
async function enable({ auth }: Client, call: CallOptions): Promise<void> {
  try {
    await auth.enable(call);
  } catch (error) {
    if (!hasErrorCode(error, 'rootRoleNotExist')) throw error;
    await auth.roleAdd('root', call).catch((failure: unknown) => {
      if (!hasErrorCode(failure, 'roleAlreadyExist')) throw failure;
    });
    await auth.userGrantRole('root', 'root', call);
    await auth.enable(call);
  }
}

function hasErrorCode(error: unknown, code: KvErrorCode): boolean {
  return error instanceof KvError && error.code === code;
}
