/**
 * Kills members of a real cluster while users change. A granted or revoked role must apply
 * immediately on every member, including one that needs a snapshot.
 */

import { setTimeout as pause } from 'node:timers/promises';
import { scaled } from '@quorate/base/testing';
import { Client, KvError } from 'quorate/client';
import { afterAll, expect, test } from 'vitest';
import { freshRandom } from '../support/cluster/storm.ts';
import { enableUsers } from '../support/security/users.ts';
import { KvdCluster, waitFor } from '../support/servers/kvd-process.ts';
import { tally } from '../support/tally.ts';

/** A shorter run could check too few permissions. */
const durationMs = Math.max(10_000, scaled(10_000));
const users = ['a', 'b', 'c', 'd'];
/** Each role may read the key with its own name. */
const roles = ['p', 'q', 'r'];
const limits = { timeoutMs: 3_000 };
const random = freshRandom();

let cluster: KvdCluster | undefined;
const clients: Client[] = [];
afterAll(async () => {
  for (const client of clients) client.close();
  await cluster?.close();
});

function clientOf(endpoints: readonly string[], username: string): Client {
  const client = new Client({ endpoints, username, password: username });
  clients.push(client);
  return client;
}

/** A user whose roles only one caller changes, so that caller knows what they should be. */
class ChangingUser {
  readonly roles = new Set<string>();
  readonly mistakes: string[] = [];
  changes = 0;
  checks = 0;
  readonly #name: string;
  readonly #root: Client;
  /** One client per member. */
  readonly #own: readonly Client[];

  constructor(name: string, root: Client, endpoints: readonly string[]) {
    this.#name = name;
    this.#root = root;
    this.#own = endpoints.map((endpoint) => clientOf([endpoint], name));
  }

  /** Grants or revokes a role, then checks the permission on one member. */
  async change(): Promise<void> {
    const role = roles[random.below(roles.length)]!;
    const { auth } = this.#root;
    if (this.roles.has(role)) {
      await this.#until(() => auth.userRevokeRole(this.#name, role, limits), 'roleNotGranted');
      this.roles.delete(role);
    } else {
      await this.#until(() => auth.userGrantRole(this.#name, role, limits));
      this.roles.add(role);
    }
    this.changes++;
    const member = random.below(this.#own.length);
    const may = await this.mayRead(member, role);
    if (may === undefined) return;
    this.checks++;
    if (may !== this.roles.has(role)) this.mistakes.push(`change ${this.changes}: member ${member} says ${may}`);
  }

  /** Returns undefined if the member does not respond. */
  async mayRead(member: number, key: string): Promise<boolean | undefined> {
    try {
      await this.#own[member]!.kv.get(key, {}, limits);
      return true;
    } catch (error) {
      return error instanceof KvError && error.code === 'permissionDenied' ? false : undefined;
    }
  }

  /**
   * Retries while members crash. `done` is the error which means that an earlier attempt succeeded.
   */
  async #until(change: () => Promise<unknown>, done?: string): Promise<void> {
    await waitFor(`a change of ${this.#name}`, 60_000, async () => {
      try {
        await change();
        return true;
      } catch (error) {
        return error instanceof KvError && error.code === done ? true : undefined;
      }
    });
  }
}

test('role changes apply immediately on all members despite crashes', async () => {
  cluster = await KvdCluster.start(3, [
    ...['--bcrypt-cost', '4', '--election-timeout', '1000', '--heartbeat-interval', '100'],
    // A member that is down for a second needs a snapshot.
    ...['--snapshot-count', '50', '--snapshot-catchup-entries', '10', '--kept-log-bytes', '0'],
  ]);
  const { endpoints, members } = cluster;
  await enableUsers(
    endpoints[0]!,
    users.map((name) => ({ name })),
  );
  const root = clientOf(endpoints, 'root');
  for (const role of roles) {
    await root.auth.roleAdd(role);
    await root.auth.roleGrantPermission(role, 'READ', role);
  }
  const changing = users.map((name) => new ChangingUser(name, root, endpoints));
  const endMs = performance.now() + durationMs;
  const isOver = (): boolean => performance.now() > endMs;
  const runs = changing.map(async (user) => {
    while (!isOver()) await user.change();
  });
  let deaths = 0;
  for (; !isOver(); deaths++) {
    const member = members[random.below(members.length)]!;
    await member.kill('SIGKILL');
    await pause(random.below(2_000));
    member.start();
    await member.healthy();
    await pause(random.below(500));
  }
  await Promise.all(runs);

  expect(changing.flatMap(({ mistakes }) => mistakes)).toEqual([]);
  const sum = (counts: readonly number[]): number => counts.reduce((all, count) => all + count, 0);
  const [changes, checks] = [sum(changing.map((one) => one.changes)), sum(changing.map((one) => one.checks))];
  tally({ kills: deaths, 'user changes': changes, 'permissions checked': checks });
  expect(checks).toBeGreaterThan(10);

  const known = await Promise.all(
    endpoints.map(async (endpoint, member) => {
      const { auth, rpc } = clientOf([endpoint], 'root');
      const { authRevision } = await auth.status();
      const verdicts = changing.map((user) => Promise.all(roles.map((role) => user.mayRead(member, role))));
      return { authRevision, hash: (await rpc.maintenance.hash({})).hash, verdicts: await Promise.all(verdicts) };
    }),
  );
  expect(known[0]!.verdicts).toEqual(changing.map((user) => roles.map((role) => user.roles.has(role))));
  expect(known.slice(1)).toEqual([known[0], known[0]]);
}, 180_000);
