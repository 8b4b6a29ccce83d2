/**
 * Tests the client's watches and leases against three real members that are stopped, killed and
 * restarted under writes, and compares the events with etcd's.
 */
import { createServer } from 'node:net';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { needs } from '@quorate/base/testing';
import { Client, CompactedError, KvError, LeaseLostError, op, type Watcher, type WatchOptions } from 'quorate/client';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { runModule } from '../../support/cli/kvctl.ts';
import { root } from '../../support/root.ts';
import { EtcdProcess, installedEtcds } from '../../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

const oracle = installedEtcds().at(-1);
const clients: Client[] = [];

function connect(endpoints: readonly string[]): Client {
  const client = new Client({ endpoints });
  clients.push(client);
  return client;
}

afterAll(() => {
  for (const client of clients) client.close();
});

/**
 * Reads until the watch ends. Events are formatted as `key@revision`, with a minus for deletes,
 * grouped by update. A watch that requires a leader ends during an election; `again` reopens it
 * after its last revision.
 */
class Log {
  readonly batches: string[][] = [];
  error: unknown;
  #revision = 0;

  constructor(watcher: Watcher, again?: (startRevision: number) => Watcher) {
    const onError = (error: unknown): void => {
      const lostLeader = error instanceof KvError && error.code === 'noLeader';
      if (lostLeader && again !== undefined) this.#read(again(this.#revision + 1)).catch(onError);
      else this.error = error;
    };
    this.#read(watcher).catch(onError);
  }

  get events(): string[] {
    return this.batches.flat();
  }

  async #read(watcher: Watcher): Promise<void> {
    for await (const update of watcher) {
      if (update.kind !== 'events') continue;
      this.#revision = update.events.at(-1)!.kv!.modRevision;
      this.batches.push(
        update.events.map(({ type, kv }) => `${type === 1 ? '-' : ''}${kv!.key.toString()}@${kv!.modRevision}`),
      );
    }
  }
}

describe('three members, one of them killed under load', () => {
  let cluster: KvdCluster;
  beforeAll(async () => {
    cluster = await KvdCluster.start(3);
  });
  afterAll(async () => {
    await cluster?.close();
  });

  test('watches deliver every revision once, in order and complete, and leases stay alive', async () => {
    const writer = connect(cluster.endpoints);
    const watching = Array.from({ length: 4 }, () => connect(cluster.endpoints));
    const { header } = await writer.kv.put('w/start', '');
    const startRevision = header!.revision;
    const logs = watching.flatMap((client, i) =>
      Array.from({ length: 5 }, () => {
        const options: WatchOptions = { prefix: true, startRevision, requireLeader: i % 2 === 1 };
        const again = (startRevision: number): Watcher => client.watch('w/', { ...options, startRevision });
        // Watches that do not require a leader are served without one.
        return new Log(client.watch('w/', options), options.requireLeader ? again : undefined);
      }),
    );
    const { id } = await writer.lease.grant(15);
    const alive = watching[0]!.lease.keepAlive(id);
    const known = new Map<number, string[]>();
    const write = async (i: number): Promise<void> => {
      const names = [`w/${i % 7}`, `w/x${i}`, 'other'];
      try {
        const { header } = await writer.kv.txn(
          { success: names.map((name) => op.put(name, String(i))) },
          { timeoutMs: 5_000 },
        );
        known.set(
          header!.revision,
          names.filter((name) => name !== 'other').map((name) => `${name}@${header!.revision}`),
        );
      } catch {
        // The outcome is unknown, but all watches must agree on it.
      }
    };
    for (const [round, member] of cluster.members.entries()) {
      for (let i = 0; i < 60; i += 1) await write(round * 180 + i);
      await member.kill(round === 1 ? 'SIGTERM' : 'SIGKILL');
      for (let i = 60; i < 120; i += 1) await write(round * 180 + i);
      member.start();
      await member.healthy();
      for (let i = 120; i < 180; i += 1) await write(round * 180 + i);
    }
    const { header: last } = await writer.kv.put('w/end', '', {}, { retry: 'always' });
    const end = `w/end@${last!.revision}`;
    await waitFor('the end in every log', 30_000, async () =>
      logs.every((log) => log.events.includes(end)) ? true : undefined,
    );

    const { kvs } = await writer.kv.get('w/x', { prefix: true });
    const expected = new Set(kvs.map((kv) => `${kv.key.toString()}@${kv.modRevision}`));
    for (const log of logs) {
      expect(log.error).toBeUndefined();
      expect(log.events).toEqual(logs[0]!.events);
      const revisions = log.batches.flatMap((batch) => [...new Set(batch.map((event) => Number(event.split('@')[1])))]);
      // A revision split across two batches would appear twice, and a reordered one would break the
      // sort order.
      expect(revisions).toEqual([...new Set(revisions)].sort((a, b) => a - b));
    }
    const given = new Set(logs[0]!.events);
    for (const names of known.values()) for (const name of names) expect(given).toContain(name);
    for (const name of expected) expect(given).toContain(name);
    expect(known.size).toBeGreaterThan(300);
    expect(alive.isAlive).toBe(true);
    expect((await writer.lease.timeToLive(id)).ttl).toBeGreaterThan(0);
    alive.stop();
    // Takes ten seconds on an idle host.
  }, 300_000);

  test('a lease that another client revokes is reported as lost', async () => {
    const client = connect(cluster.endpoints);
    const { id } = await client.lease.grant(3);
    const alive = client.lease.keepAlive(id);
    await waitFor('a renewal', 30_000, async () => (alive.isAlive ? true : undefined));
    await connect(cluster.endpoints).lease.revoke(id);
    await waitFor('the loss', 30_000, async () => (alive.lost.aborted ? true : undefined));
    expect(alive.lost.reason).toEqual(new LeaseLostError(id, 'gone'));
  });
});

// etcd 3.4 accepts a negative start revision.
describe('kvd and etcd', needs('etcd 3.5', oracle !== undefined && oracle.minor !== '3.4'), () => {
  let cluster: KvdCluster;
  let etcd: EtcdProcess;
  beforeAll(async () => {
    // Small enough to fragment the first events of each scenario.
    const flags = ['--max-request-bytes', '150000'];
    [cluster, etcd] = await Promise.all([
      KvdCluster.start(1, flags),
      EtcdProcess.start({ installation: oracle!, flags }),
    ]);
  });
  afterAll(async () => {
    await cluster?.close();
    etcd?.stop();
  });

  test('deliver the same events to every kind of watch', async () => {
    const reported = await Promise.all(
      [...cluster.endpoints, etcd.endpoint].map((endpoint) => scenario(connect([endpoint]))),
    );
    expect(reported[0]).toEqual(reported[1]);
  });

  test('reject a watch with an oversized key, and keep serving the others', async () => {
    for (const endpoint of [...cluster.endpoints, etcd.endpoint]) {
      const client = connect([endpoint]);
      await using other = client.watch('a');
      await other.created;
      await expect(client.watch('a'.repeat(3_000_000)).created).rejects.toThrow('larger than max');
      await client.kv.put('a', '');
      expect((await other.next()).value).toMatchObject({ kind: 'events' });
    }
  });

  async function scenario(client: Client): Promise<unknown> {
    for (let i = 0; i < 20; i += 1) await client.kv.put(`k${i % 4}`, 'x'.repeat(100_000));
    const logs = [
      new Log(client.watch('k', { prefix: true, startRevision: 1 })),
      new Log(client.watch('k1', { startRevision: 3 })),
      new Log(client.watch('k2', { fromKey: true, startRevision: 2, noDelete: true })),
      new Log(client.watch('k', { end: 'k3', startRevision: 2, noPut: true })),
      new Log(client.watch('k', { prefix: true, startRevision: 1, bufferBytesMax: 1, fragment: false })),
      new Log(client.watch('z', { end: 'a' })),
      new Log(client.watch('k', { prefix: true, startRevision: -1 })),
    ];
    const now = client.watch('k0');
    logs.push(new Log(now));
    await now.created;
    await client.kv.delete('k', { prefix: true });
    await client.kv.put('k0', 'last');
    const { header } = await client.kv.put('k3', 'last');
    const { revision } = header!;
    const [deleted, end] = [revision - 2, `k3@${revision}`];
    // Wait for the last event of each watch, since they catch up concurrently. An empty range and a
    // negative revision end in an error.
    const lasts = [end, `-k1@${deleted}`, end, `-k2@${deleted}`, end, undefined, undefined, `k0@${revision - 1}`];
    await waitFor('the last event of each', 30_000, async () =>
      logs.every(({ events }, i) => events.at(-1) === lasts[i]) ? true : undefined,
    );
    await client.kv.compact(revision - 1);
    const compacted = new Log(client.watch('k', { startRevision: 5, prefix: true }));
    await waitFor('the errors', 30_000, async () =>
      [logs[5]!, logs[6]!, compacted].every(({ error }) => error !== undefined) ? true : undefined,
    );
    expect(compacted.error).toBeInstanceOf(CompactedError);
    return [...logs, compacted].map(({ events, error }) => ({
      events,
      error: String(error),
      compacted: (error as { compactRevision?: number } | undefined)?.compactRevision,
    }));
  }
});

describe('a program that closes its client', () => {
  test('exits despite calls in flight', async () => {
    const cluster = await KvdCluster.start(1);
    // Accepts connections but never responds.
    const silent = createServer((socket) => socket.on('error', () => {}).resume());
    try {
      const silentPort = await new Promise<number>((resolve) => {
        silent.listen(0, '127.0.0.1', () => resolve((silent.address() as { port: number }).port));
      });
      const url = pathToFileURL(join(root, 'dist', 'client.js')).href;
      const dead = '127.0.0.1:19999';
      const program = `
        import { Client } from ${JSON.stringify(url)};
        const client = new Client({ endpoints: [${JSON.stringify(cluster.endpoints[0])}, '${dead}'] });
        const lost = new Client({ endpoints: ['${dead}'] });
        const stuck = new Client({ endpoints: ['127.0.0.1:${silentPort}'], dialTimeoutMs: 60_000 });
        const { id } = await client.lease.grant(60);
        const alive = client.lease.keepAlive(id);
        const watcher = client.watch('k');
        await watcher.created;
        await client.kv.put('k', 'v');
        const { value } = await watcher.next();
        const waits = [watcher.next(), lost.watch('k').next(), lost.kv.get('k'), stuck.watch('k').next(), stuck.kv.put('k', 'v')].map((wait) => wait.catch((error) => error.message));
        lost.lease.keepAlive(1n);
        await new Promise((resolve) => setTimeout(resolve, 300));
        client.close();
        lost.close();
        stuck.close();
        const errors = await Promise.all(waits);
        console.log(JSON.stringify([value.kind, alive.isAlive, ...errors]));
      `;
      const { stdout, stderr, code } = await runModule(program);
      expect(stderr).toBe('');
      const [closed, ended] = ['the client is closed', { done: true }];
      expect(JSON.parse(stdout)).toEqual(['events', false, ended, ended, closed, ended, closed]);
      expect(code).toBe(0);
    } finally {
      silent.close();
      await cluster.close();
    }
  });
});
