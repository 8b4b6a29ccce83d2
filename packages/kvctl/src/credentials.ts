/** Resolves `--user` and `--password`, prompting for a missing password. */
import { Exit, ExitError } from './exit.ts';
import type { Terminal } from './io.ts';
import type { ByteString } from './text/bytes.ts';

/** A user name and password. Both are empty if no user is set. */
export interface Credentials {
  readonly user: ByteString;
  readonly password: ByteString;
}

/** Takes the password from `--password`, from `user:password` or from a prompt, in that order. */
export async function resolveCredentials(
  { user, password }: Credentials,
  terminal: Terminal,
  prompt = 'Password: ',
): Promise<Credentials> {
  if (user === '') return { user, password: '' };
  if (password !== '') return { user, password };
  return splitUser(user) ?? { user, password: await terminal.readSecret(prompt) };
}

/** Splits `user:password`. Returns undefined if there is no colon. */
export function splitUser(text: ByteString): Credentials | undefined {
  const colon = text.indexOf(':');
  return colon < 0 ? undefined : { user: text.slice(0, colon), password: text.slice(colon + 1) };
}

/** Prompts twice for a new password. Throws ExitError if it is empty or the two differ. */
export async function newPassword(name: ByteString, terminal: Terminal): Promise<ByteString> {
  const password = await terminal.readSecret(`Password of ${name}: `);
  if (password === '') throw new ExitError(Exit.badArgs, 'empty password');
  const again = await terminal.readSecret(`Type password of ${name} again for confirmation: `);
  if (again !== password) throw new ExitError(Exit.badArgs, 'given passwords are different');
  return password;
}
