/**
 * Records a three-member cluster with authentication while its keys, leases and users change, and
 * while the recorder and the members are killed at random. Ten restores must match a ledger.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { SeededRandom } from '@quorate/base';
import { Client, KvError } from 'quorate/client';
import { afterEach, expect, test } from 'vitest';
import { kvctl } from '../support/backup/backup-scenario.ts';
import { runKvctlHere } from '../support/cli/kvctl.ts';
import { freshSeed } from '../support/fresh-seed.ts';
import { KvdCluster, kvctlProgram, waitFor } from '../support/servers/kvd-process.ts';

const rounds = 10;
const seed = freshSeed();
const root = { username: 'root', password: 'secret' };
const asRoot = ['--user', 'root:secret'];

const open: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of open.splice(0).reverse()) await close();
});

/** Every operation is retried until it is acknowledged, so the ledger has no unknown outcomes. */
class Ledger {
  /** The TTL is 0 for a key without a lease. */
  readonly keys = new Map<string, { readonly value: string; readonly lease: bigint; readonly ttl: number }>();
  /** Passwords by name. */
  readonly users = new Map<string, string>([[root.username, root.password]]);
  readonly #client: Client;
  readonly #random: SeededRandom;
  #count = 0;

  constructor(client: Client, random: SeededRandom) {
    this.#client = client;
    this.#random = random;
  }

  async changeKey(key: string): Promise<void> {
    const { kv, lease: leases } = this.#client;
    if (this.#random.below(6) === 0) {
      await acknowledged(() => kv.delete(key));
      this.keys.delete(key);
      return;
    }
    const ttl = this.#random.below(3) === 0 ? 0 : 86_400 + this.#random.below(86_400);
    const lease = ttl === 0 ? 0n : (await acknowledged(() => leases.grant(ttl))).id;
    const value = `${this.#count++}`;
    await acknowledged(() => kv.put(key, value, { lease }));
    this.keys.set(key, { value, lease, ttl });
  }

  async changeUser(name: string): Promise<void> {
    const { auth } = this.#client;
    const password = `password${this.#count++}`;
    if (this.users.has(name) && this.#random.below(2) === 0) {
      await acknowledged(() => auth.userDelete(name).catch(ignore('userNotFound')));
      this.users.delete(name);
      return;
    }
    if (this.users.has(name)) await acknowledged(() => auth.userChangePassword(name, password));
    else await acknowledged(() => auth.userAdd(name, password).catch(ignore('userAlreadyExist')));
    this.users.set(name, password);
  }
}

test(`${rounds} restores match the ledger (seed ${seed})`, { timeout: 1_800_000 }, async () => {
  const random = new SeededRandom(seed);
  const backup = mkdtempSync(join(tmpdir(), 'kvd-continuous-'));
  open.push(() => rmSync(backup, { recursive: true }));
  const cluster = await KvdCluster.start(3, ['--bcrypt-cost', '4']);
  open.push(() => cluster.close());
  const endpoints = cluster.endpoints.join(',');
  const client = new Client({ endpoints: cluster.endpoints, ...root });
  open.push(() => client.close());
  const ledger = new Ledger(client, random);
  for (const command of ['user add root:secret', 'role add root', 'user grant-role root root']) {
    await kvctl(command.split(' '), endpoints);
  }
  await kvctl([...asRoot, 'backup', 'run', backup, '--once'], endpoints);
  await kvctl(['auth', 'enable'], endpoints);

  const startRecorder = (): ChildProcess =>
    spawn(process.execPath, [kvctlProgram, '--endpoints', endpoints, ...asRoot, 'backup', 'run', backup], {
      stdio: ['ignore', 'ignore', 'inherit'],
    });
  let recorder = startRecorder();
  open.push(() => stop(recorder, 'SIGKILL'));
  const crashRecorder = async (): Promise<void> => {
    await sleep(random.below(3_000));
    await stop(recorder, random.below(3) === 0 ? 'SIGTERM' : 'SIGKILL');
    recorder = startRecorder();
  };
  const crashMember = async (): Promise<void> => {
    const member = cluster.members[random.below(3)]!;
    await sleep(random.below(2_000));
    await member.kill('SIGKILL');
    member.start();
    await member.healthy();
  };

  const checkpoints = [];
  for (let round = 0; round < rounds; round++) {
    let isLoaded = true;
    const repeat = async (step: () => Promise<void>, pauseMs: number): Promise<void> => {
      for (; isLoaded; await sleep(random.below(pauseMs))) await step();
    };
    const load = [
      ...[0, 1, 2].map((writer) => repeat(() => ledger.changeKey(`${writer}/${random.below(100)}`), 40)),
      repeat(() => ledger.changeUser(`user${random.below(5)}`), 1_500),
    ];
    await Promise.all([crashRecorder().then(crashRecorder), crashMember()]);
    isLoaded = false;
    await Promise.all(load);
    // This puts an access file at the checkpoint. Otherwise the recorder may last have confirmed the users
    // before it, and a restore rightly warns that the next round's changes could precede it.
    await ledger.changeUser(`user${random.below(5)}`);
    const { revision } = (await acknowledged(() => client.kv.get('any'))).header;
    checkpoints.push({ revision, keys: new Map(ledger.keys), users: new Map(ledger.users) });
    await waitFor('the recorder', 120_000, async () => {
      const args = [...asRoot, 'backup', 'verify', backup, '--running'];
      const { code, stdout } = await runKvctlHere({ args }, endpoints);
      return (code === 0 && stdout.includes(`the same at revision ${revision};`)) || undefined;
    });
    // The users of the next round must belong to a later revision.
    await acknowledged(() => client.kv.put('round', `${round}`));
    ledger.keys.set('round', { value: `${round}`, lease: 0n, ttl: 0 });
  }
  await stop(recorder, 'SIGKILL');
  await Promise.all(cluster.members.map((member) => member.kill('SIGKILL')));

  for (const { revision, keys, users } of checkpoints) {
    const restored = await KvdCluster.create(1);
    open.push(() => restored.close());
    const [member] = restored.members;
    const { name, directory, peerPort, initialCluster } = member!.options;
    const place = ['--data-dir', directory, '--name', name, '--initial-cluster', initialCluster];
    const urls = ['--initial-advertise-peer-urls', `http://127.0.0.1:${peerPort}`];
    const args = ['backup', 'restore', backup, '--rev', `${revision}`, ...place, ...urls];
    const { code, stderr } = await runKvctlHere({ args }, member!.endpoint);
    expect({ code, warnings: stderr.match(/^Warning.*/gm) }).toEqual({ code: 0, warnings: null });
    member!.start();
    await restored.healthy();
    await expectState(member!.endpoint, { keys, users });
    await member!.kill('SIGKILL');
    console.log(JSON.stringify({ revision, keys: keys.size, users: users.size }));
  }
});

async function expectState(endpoint: string, { keys, users }: Pick<Ledger, 'keys' | 'users'>): Promise<void> {
  const client = new Client({ endpoints: [endpoint], ...root });
  try {
    const found = new Map();
    for (const { key, value, lease } of (await client.kv.get('', { prefix: true })).kvs) {
      const ttl = lease === 0n ? 0 : (await client.lease.timeToLive(lease)).grantedTTL;
      found.set(`${key}`, { value: `${value}`, lease, ttl });
    }
    expect(found).toEqual(keys);
    expect((await client.auth.status()).enabled).toBe(true);
    expect((await client.auth.userList()).users).toEqual([...users.keys()].sort());
  } finally {
    client.close();
  }
  for (const [username, password] of users) {
    const user = new Client({ endpoints: [endpoint], username, password });
    await user.login().finally(() => user.close());
  }
}

async function acknowledged<T>(call: () => Promise<T>): Promise<T> {
  for (let attempts = 1; ; attempts++) {
    try {
      return await call();
    } catch (error) {
      if (attempts >= 100) throw error;
      await sleep(200);
    }
  }
}

/** Ignores the error of an operation whose earlier attempt was applied. */
function ignore(code: KvError['code']): (error: unknown) => void {
  return (error) => {
    if (!(error instanceof KvError && error.code === code)) throw error;
  };
}

async function stop(child: ChildProcess, signal: NodeJS.Signals): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  child.kill(signal);
  await once(child, 'close');
}
