import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import type { TokenSigner } from '../runtime.ts';
import { SignedTokens, SimpleTokens } from './tokens.ts';

/** Fake signed tokens in the plain-text form `user@revision`. */
const signer: TokenSigner = {
  sign: ({ username, revision }) => Promise.resolve(`${username}@${revision}`),
  verify: (token) => {
    const [username, revision] = token.split('@') as [string, string];
    return Promise.resolve({ username, revision: Number(revision), endsAtMs: Number.POSITIVE_INFINITY });
  },
};

function signedTokens() {
  const tokens = new SignedTokens(signer, new ManualClock());
  const isGood = async (token: string): Promise<boolean> => {
    await tokens.learn(token);
    return tokens.find(token) !== undefined;
  };
  return { tokens, isGood };
}

test('a password change invalidates a signed token, even a cached one', async () => {
  const { tokens, isGood } = signedTokens();
  expect([await isGood('root@5'), await isGood('app@5')]).toEqual([true, true]);
  tokens.revoke('root', 6);
  expect([await isGood('root@5'), await isGood('root@6'), await isGood('app@5')]).toEqual([false, true, true]);
  tokens.revoke(undefined, 8);
  expect([await isGood('root@7'), await isGood('app@7'), await isGood('app@8')]).toEqual([false, false, true]);
});

test('a signed token expires, even if it is cached', async () => {
  const clock = new ManualClock();
  const endsAtMs = clock.wallMs() + 1_000;
  const claims = { username: 'app', revision: 1, endsAtMs };
  const tokens = new SignedTokens({ ...signer, verify: () => Promise.resolve(claims) }, clock);
  await tokens.learn('app@1');
  clock.advance(999);
  tokens.tick();
  expect(tokens.find('app@1')?.username).toBe('app');
  clock.advance(1);
  tokens.tick();
  expect(tokens.find('app@1')).toBeUndefined();
});

test('rejects a signed token whose user is deleted during verification', async () => {
  const { tokens } = signedTokens();
  const learning = tokens.learn('app@5');
  tokens.revoke('app', 6);
  await learning;
  expect(tokens.find('app@5')).toBeUndefined();
});

test('tracks at most 1,000 password changes and invalidates all tokens older than those', async () => {
  const { tokens, isGood } = signedTokens();
  for (let revision = 1; revision <= 3_000; revision++) tokens.revoke(`u${revision}`, revision);
  for (const user of [1, 1_500, 2_999]) expect(await isGood(`u${user}@${user - 1}`)).toBe(false);
  expect([await isGood('other@1999'), await isGood('other@2000')]).toEqual([false, true]);
});

test('releases the memory of logins when their tokens are dropped', async () => {
  const clock = new ManualClock();
  const tokens = new SimpleTokens({ clock, ttlMs: 1_000, appliedIndex: () => 0, caughtUp: () => Promise.resolve() });
  const callers = Array.from({ length: 10 }, (_, revision) => {
    tokens.assign(`u${revision}`, `t${revision}`);
    return new WeakRef(tokens.find(`t${revision}`, revision)!);
  });
  clock.advance(2_000);
  tokens.tick();
  setFlagsFromString('--expose-gc');
  // A dereferenced WeakRef target stays alive until the end of the current turn.
  await new Promise((resolve) => setImmediate(resolve));
  (runInNewContext('gc') as () => void)();
  expect(callers.filter((caller) => caller.deref() !== undefined)).toEqual([]);
  expect(tokens.find('t1', 10)).toBeUndefined();
});
