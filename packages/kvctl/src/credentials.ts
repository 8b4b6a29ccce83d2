/** Resolves `--user` and `--password`, prompting for a missing password. */
import { isUtf8 } from 'node:buffer';
import { Exit, ExitError } from './exit.ts';
import type { Terminal } from './io.ts';
import { type ByteString, toBytes, toText, trimSpace } from './text/bytes.ts';

/** A user name and password. Both are empty if no user is set. */
export interface Credentials {
  readonly user: ByteString;
  readonly password: ByteString;
}

/** A command's own flags, such as `--dest-user`, have no environment variables. */
const environmentHint = 'The login can also come from KVCTL_USER, KVCTL_PASSWORD, ETCDCTL_USER and ETCDCTL_PASSWORD.\n';

/**
 * Takes the password from `--password`, from `user:password` or from a prompt, in that order. Throws
 * ExitError if only one of the two is set, because the command would run anonymously or as the
 * certificate's user.
 */
export async function resolveCredentials(
  given: Credentials,
  terminal: Terminal,
  { prompt = 'Password: ', userFlag = '--user' }: { readonly prompt?: string; readonly userFlag?: string } = {},
): Promise<Credentials> {
  const { user, password } =
    given.user === '' || given.password !== ''
      ? given
      : (splitUser(given.user) ?? { user: given.user, password: await terminal.readSecret(prompt) });
  const hint = userFlag === '--user' ? environmentHint : '';
  if (user === '' && password !== '')
    throw new ExitError(Exit.badArgs, `a password needs a user name: set ${userFlag}, or remove the password`, hint);
  if (user !== '' && password === '')
    throw new ExitError(Exit.badArgs, `the password of ${userFlag} is empty: set it, or remove ${userFlag}`, hint);
  return { user, password };
}

/** Splits `user:password`. Returns undefined if there is no colon. */
export function splitUser(text: ByteString): Credentials | undefined {
  const colon = text.indexOf(':');
  return colon < 0 ? undefined : { user: text.slice(0, colon), password: text.slice(colon + 1) };
}

/** Prompts twice for a new password. Throws ExitError if it is unusable or the two differ. */
export async function promptNewPassword(name: ByteString, terminal: Terminal): Promise<string> {
  const typed = await terminal.readSecret(`Password of ${name}: `);
  const password = parseNewPassword(typed);
  const again = await terminal.readSecret(`Type password of ${name} again for confirmation: `);
  if (again !== typed) throw new ExitError(Exit.badArgs, 'given passwords are different');
  return password;
}

/** Returns the password unchanged, as text. Throws ExitError if it is blank, or if decoding would alter it. */
export function parseNewPassword(password: ByteString): string {
  if (trimSpace(password) === '') throw new ExitError(Exit.badArgs, 'empty password');
  // UTF-16 without a byte order mark is often valid UTF-8, but has NUL characters.
  if (!isUtf8(toBytes(password)) || password.includes('\0')) {
    throw new ExitError(Exit.badArgs, 'the password is not valid UTF-8 text; convert it to UTF-8');
  }
  return toText(password);
}
