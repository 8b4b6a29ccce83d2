/** Creates the JWT signer configured by `--auth-token`. */
import { readFile } from 'node:fs/promises';
import type { Clock } from '@quorate/base';
import { jwtSigner } from '@quorate/runtime';
import type { TokenSigner } from '@quorate/server';
import { ConfigError } from './config-error.ts';
import type { JwtSettings } from './flags/auth-flags.ts';

/**
 * Returns the signer, or undefined for simple tokens. Rejects with ConfigError if the keys are
 * unusable.
 */
export async function tokenSignerOf(settings: JwtSettings | undefined, clock: Clock): Promise<TokenSigner | undefined> {
  if (settings === undefined) return undefined;
  const { method, privateKeyFile, publicKeyFile, ttlMs } = settings;
  const read = (file: string | undefined) => (file === undefined ? undefined : readFile(file));
  try {
    const [privateKey, publicKey] = await Promise.all([read(privateKeyFile), read(publicKeyFile)]);
    return await jwtSigner({ method, privateKey, publicKey, ttlMs, clock });
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new ConfigError(`invalid auth options: ${reason}`, 'authToken');
  }
}
