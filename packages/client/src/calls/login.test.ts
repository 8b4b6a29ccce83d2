import { inspect } from 'node:util';
import { SeededRandom } from '@quorate/base';
import { AuthenticateRequest, AuthenticateResponse, KvError, type KvErrorCode, Status, services } from '@quorate/proto';
import { expect, test } from 'vitest';
import { Client } from '../client.ts';
import { RpcError } from '../common/errors.ts';
import { MiniCluster } from '../testing/mini-cluster.ts';
import type { ClientOptions } from './client-options.ts';

const authenticatePath = services.auth.methods.authenticate.path;
const watchPath = services.watch.methods.watch.path;
const ann = { username: 'ann', password: 'pAsSwOrD' };

/**
 * A cluster with authentication enabled, which has one user and tracks the tokens it has issued.
 */
class Guarded extends MiniCluster {
  isOn = true;
  logins = 0;
  /** Number of upcoming requests whose token is ignored, as it is on a lagging member. */
  ignoredTokens = 0;
  readonly tokens = new Set<string>();

  constructor() {
    super();
    const { network } = this;
    const { serveUnary, serveStream } = network;
    network.serveUnary = (endpoint, path, request) => {
      if (path === authenticatePath) return this.#login(endpoint, request);
      const denial = this.#denialOf(network.seen.at(-1)!.attempt.metadata);
      if (denial !== undefined) throw refused(endpoint, denial);
      return serveUnary(endpoint, path, request);
    };
    network.serveStream = (stream) => {
      serveStream(stream);
      const { onRequest } = stream;
      stream.onRequest = (request) => {
        const denial = this.#denialOf(stream.attempt.metadata);
        // Members reject a watch in its create response, and fail other streams.
        const { status, message } = new KvError(denial ?? 'invalidAuthToken');
        this.watches.denial = denial === undefined ? undefined : `rpc error: code = X desc = ${message}`;
        if (denial === undefined || stream.path === watchPath) onRequest(request);
        else stream.fail(status, message);
      };
    };
  }

  as(options: Partial<ClientOptions>): Client {
    const { clock, network } = this;
    const random = new SeededRandom(1);
    return new Client({ endpoints: ['a:1', 'b:1'], clock, random, transport: network.open, ...options });
  }

  #login(endpoint: string, bytes: Buffer): Buffer {
    this.logins += 1;
    if (!this.isOn) throw refused(endpoint, 'authNotEnabled');
    const { name, password } = AuthenticateRequest.decode(bytes);
    if (name !== ann.username || password !== ann.password) throw refused(endpoint, 'authFailed');
    const token = `token-${this.logins}`;
    this.tokens.add(token);
    return AuthenticateResponse.encode(AuthenticateResponse.create({ token }));
  }

  #denialOf({ token }: Readonly<Record<string, string>>): KvErrorCode | undefined {
    if (!this.isOn) return undefined;
    if (token === undefined || this.ignoredTokens-- > 0) return 'userEmpty';
    return this.tokens.has(token) ? undefined : 'invalidAuthToken';
  }
}

function refused(endpoint: string, code: KvErrorCode): RpcError {
  const { status, message } = new KvError(code);
  return new RpcError({ status, details: message, endpoint, sent: true });
}

test.each([ann, { token: 'issued' }])('retries writes whose token a lagging member ignored: %o', async (user) => {
  const cluster = new Guarded();
  cluster.tokens.add('issued');
  const client = cluster.as(user);
  await cluster.clock.outcome(client.kv.put('key', '1'));
  cluster.ignoredTokens = 10;
  const puts = Promise.all(Array.from({ length: 10 }, () => client.kv.put('key', '2')));
  expect((await cluster.clock.outcome(puts)).status).toBe('fulfilled');
  expect(cluster.ignoredTokens).toBeLessThan(0);
});

test('does not log in again for a new user without a name', async () => {
  const cluster = new Guarded();
  cluster.ignoredTokens = Number.POSITIVE_INFINITY;
  const outcome = await cluster.clock.outcome(cluster.as(ann).auth.userAdd('', 'password'));
  expect([outcome, cluster.logins]).toMatchObject([{ reason: { code: 'userEmpty' } }, 1]);
});

test('concurrent calls share one login, and one more after their token expires', async () => {
  const cluster = new Guarded();
  const client = cluster.as(ann);
  const puts = () => Promise.all(['a', 'b', 'c', 'd'].map((key) => client.kv.put(key, '1')));
  expect((await cluster.clock.outcome(puts())).status).toBe('fulfilled');
  expect(cluster.logins).toBe(1);
  cluster.tokens.clear();
  expect((await cluster.clock.outcome(puts())).status).toBe('fulfilled');
  expect(cluster.logins).toBe(2);
  // The rejected write was not applied.
  expect(cluster.revision).toBe(9);
});

test('reports a wrong password to all waiting calls after one login, without exposing it', async () => {
  const cluster = new Guarded();
  const client = cluster.as({ username: 'ann', password: 'sEcReT' });
  const calls = Promise.allSettled([client.kv.get('a'), client.kv.put('a', '1'), client.lease.grant(5)]);
  const outcome = await cluster.clock.outcome(calls);
  expect(outcome).toMatchObject({ value: [{ reason: { code: 'authFailed' } }, {}, { status: 'rejected' }] });
  expect(cluster.logins).toBe(1);
  expect(await cluster.clock.outcome(client.login())).toMatchObject({ reason: { code: 'authFailed' } });
  expect(inspect([client, outcome], { depth: 20, showHidden: true })).not.toContain('sEcReT');
});

test('a client with credentials works while authentication is disabled, and logs in once it is enabled', async () => {
  const cluster = new Guarded();
  cluster.isOn = false;
  const client = cluster.as(ann);
  expect((await cluster.clock.outcome(client.kv.put('a', '1'))).status).toBe('fulfilled');
  cluster.isOn = true;
  expect((await cluster.clock.outcome(client.kv.put('a', '2'))).status).toBe('fulfilled');
  expect(cluster.logins).toBe(2);
});

test('sends an externally issued token unchanged and does not renew it', async () => {
  const cluster = new Guarded();
  cluster.tokens.add('made-elsewhere');
  const client = cluster.as({ token: 'made-elsewhere' });
  expect((await cluster.clock.outcome(client.kv.put('a', '1'))).status).toBe('fulfilled');
  cluster.tokens.clear();
  expect(await cluster.clock.outcome(client.kv.get('a'))).toMatchObject({ reason: { code: 'invalidAuthToken' } });
  expect(cluster.logins).toBe(0);
});

test('rejects incomplete credentials and the auth option', () => {
  const cluster = new Guarded();
  const unset: string | undefined = undefined;
  expect(() => cluster.as({ username: 'ann', password: unset! })).toThrow('password is undefined');
  expect(() => cluster.as({ auth: ann } as object)).toThrow('Client has no option "auth"; use username and password');
});

test('limits logins when new tokens are rejected immediately', async () => {
  const cluster = new Guarded();
  cluster.tokens.add = () => cluster.tokens;
  // A progress response must not count as proof of a valid token.
  cluster.watches.sendsEarlyProgress = true;
  const client = cluster.as(ann);
  expect(await cluster.clock.outcome(client.kv.get('a'))).toMatchObject({ reason: { code: 'invalidAuthToken' } });
  const watcher = client.watch('a');
  expect(await cluster.clock.outcome(watcher.next())).toMatchObject({ reason: { code: 'invalidAuthToken' } });
  expect(cluster.logins).toBeLessThan(20);
});

test('a client with a certificate retries after a concurrent auth change', async () => {
  const cluster = new Guarded();
  cluster.isOn = false;
  const old = new KvError('authOldRevision');
  let denials = 2;
  cluster.beforeCall = () => {
    denials -= 1;
    if (denials >= 0) throw new RpcError({ status: old.status, details: old.message, endpoint: 'a:1', sent: true });
  };
  expect((await cluster.clock.outcome(cluster.as({}).kv.put('a', '1'))).status).toBe('fulfilled');
  denials = 1_000;
  expect(await cluster.clock.outcome(cluster.as({}).kv.get('a'))).toMatchObject({ reason: { code: old.code } });
  expect(denials).toBeGreaterThan(980);
});

test('a call waiting for a shared login logs in itself when the first caller gives up', async () => {
  const cluster = new Guarded();
  const client = cluster.as(ann);
  cluster.network.dropsRequest = () => cluster.network.seen.length === 1;
  const hasty = client.kv.get('a', {}, { timeoutMs: 100 });
  const patient = client.kv.put('a', '1', {}, { timeoutMs: 5_000 });
  expect(await cluster.clock.outcome(hasty)).toMatchObject({ reason: { status: Status.DEADLINE_EXCEEDED } });
  expect((await cluster.clock.outcome(patient)).status).toBe('fulfilled');
});

test('a call that has waited for the login of another keeps its deadline', async () => {
  const cluster = new Guarded();
  const client = cluster.as(ann);
  cluster.network.dropsRequest = () => true;
  const startedMs = cluster.clock.nowMs();
  const endOf = (timeoutMs: number): Promise<unknown> =>
    client.kv.get('a', {}, { timeoutMs }).catch(() => cluster.clock.nowMs() - startedMs);
  expect(await cluster.clock.settle(Promise.all([1_000, 2_000, 3_000].map(endOf)))).toEqual([1_000, 2_000, 3_000]);
});

test('a watch resumes with a new token when the old one is rejected for another watch', async () => {
  const cluster = new Guarded();
  const client = cluster.as(ann);
  const events: string[] = [];
  const read = async (prefix: string): Promise<void> => {
    for await (const update of client.watch(prefix, { prefix: true })) {
      if (update.kind === 'events') events.push(...update.events.map(({ kv }) => `${kv.key}@${kv.modRevision}`));
    }
  };
  void read('a');
  await cluster.clock.run(100);
  cluster.put('a1', '');
  await cluster.clock.run(100);
  for (let i = 0; i < 10; i += 1) {
    cluster.tokens.clear();
    void read(`b${i}`);
    cluster.put('a2', '');
    await cluster.clock.run(100);
  }
  expect(events).toEqual(Array.from({ length: 11 }, (_, i) => `a${i === 0 ? 1 : 2}@${i + 2}`));
  expect(cluster.logins).toBe(11);
});

test('keeps a lease alive across token renewals', async () => {
  const cluster = new Guarded();
  const client = cluster.as(ann);
  const granted = client.lease.grant(9);
  await cluster.clock.outcome(granted);
  const kept = client.lease.keepAlive((await granted).id);
  for (let i = 0; i < 10; i += 1) {
    await cluster.clock.run(8_000);
    cluster.tokens.clear();
  }
  expect(kept.isAlive).toBe(true);
  kept.stop();
  for (let i = 0; i < 10; i += 1) {
    cluster.tokens.clear();
    expect(await cluster.clock.outcome(client.lease.keepAliveOnce(kept.id))).toMatchObject({ value: { ttl: 9 } });
  }
});
