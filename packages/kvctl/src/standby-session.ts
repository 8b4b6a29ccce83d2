/** Login details and error translation shared by the `standby` commands. */
import { X509Certificate } from 'node:crypto';
import type { StandbyMemberOptions } from '@quorate/standby';
import { withExpiry } from '@quorate/standby/runner';
import { Exit, ExitError } from './exit.ts';
import type { Session } from './session.ts';
import { fromText, toText } from './text/bytes.ts';

/** Returns kvctl's user name and certificate expiry. The user defaults to the certificate's CN. */
export function ownLogin({ globals, tls }: Session): Pick<StandbyMemberOptions, 'user' | 'certificateExpiresAt'> {
  const user = toText(globals.user);
  if (tls?.cert === undefined) return { user };
  const { subject, validTo } = new X509Certificate(tls.cert);
  const [, commonName = ''] = /^CN=(.*)$/m.exec(subject) ?? [];
  return { user: user || commonName, certificateExpiresAt: new Date(validTo) };
}

/** Translates invalid options and an expired client certificate into ExitError. */
export async function withStandbyErrors<T>(session: Session, body: () => Promise<T>): Promise<T> {
  try {
    return await body();
  } catch (error) {
    if (error instanceof TypeError) throw new ExitError(Exit.badArgs, fromText(error.message));
    const expired = withExpiry(error, ownLogin(session).certificateExpiresAt, session.terminal.io.clock.wallMs());
    throw expired === undefined ? error : new ExitError(Exit.badConnection, expired.message);
  }
}
