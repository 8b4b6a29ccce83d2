/** Access control for tests of services: authentication is disabled. */
import type { AuthStore } from '@quorate/auth';
import { Access, type AccessOptions } from '../auth/access.ts';
import type { Tokens } from '../auth/tokens.ts';

export function openAccessWith(parts: Partial<AccessOptions>): Access {
  return new Access({
    tokens: {} as Tokens,
    trustsCertificates: false,
    auth: () => ({ enabled: false }) as AuthStore,
    proposals: { propose: () => undefined as never },
    features: { admit: async () => undefined },
    reads: { confirm: (done) => done(undefined) },
    ...parts,
  });
}

export const openAccess: Access = openAccessWith({});
