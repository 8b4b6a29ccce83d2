/** Automatic defragmentation in real processes, under SIGKILL and during a backup. */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, op } from 'quorate/client';
import { expect, onTestFinished, test } from 'vitest';
import { KvdCluster, type KvdProcess } from '../support/servers/kvd-process.ts';

const quotaBytes = 48 * 1024 ** 2;
const recordsPerRound = 40;
/** The records of this many rounds take about 35% of the quota. Later rounds overwrite them. */
const roundsKept = 300;
const roundsMax = 5_000;

test.each([1, 3])('%i members lose and reject no write, under kills and during a backup', async (size) => {
  const flags = ['--auto-compaction-on-nospace', '--quota-backend-bytes', String(quotaBytes)];
  const cluster = await KvdCluster.start(size, [...flags, '--log-level=info', '--memory-budget-bytes=268435456']);
  onTestFinished(() => cluster.close());
  const writer = new Writer(connect(cluster.endpoints));
  const first = cluster.members[0]!;

  for (const member of cluster.members) {
    // The copy may finish just before the signal arrives.
    for (let isInterrupted = false; !isInterrupted; ) {
      await writer.writeUntil(() => isCopying(member));
      await writer.writeDuring(async () => {
        await member.kill('SIGKILL');
        isInterrupted = isCopying(member);
        member.start();
        await member.healthy();
      });
    }
  }

  const chunks = connect([first.endpoint]).maintenance.snapshot({ timeoutMs: 600_000 });
  const blobs = [(await chunks.next()).value!.blob];
  const runs = runsOf(first);
  await writer.writeUntil(() => runsOf(first) > runs);
  expect(readFileSync(`/proc/${first.pid}/maps`, 'utf8')).toContain('/db (deleted)');
  for await (const { blob } of chunks) blobs.push(blob);
  const backup = Buffer.concat(blobs);
  expect(createHash('sha256').update(backup.subarray(0, -32)).digest()).toEqual(backup.subarray(-32));

  await writer.writeUntil(() => cluster.members.every((member) => runsOf(member) >= 2));
  await Promise.all(cluster.members.map((member) => member.kill('SIGKILL')));
  for (const member of cluster.members) member.start();
  await cluster.healthy();
  for (const member of cluster.members) {
    const stored = await connect([member.endpoint]).text.map('record/');
    expect([...writer.acknowledged].filter(([key, value]) => stored.get(key) !== value)).toEqual([]);
    expect(member.log()).not.toMatch(/NOSPACE|automatic defragmentation failed/);
  }
});

/** Writes lasting records between updates of sessions. A rejected write fails the test. */
class Writer {
  readonly acknowledged = new Map<string, string>();
  readonly #client: Client;
  #round = 0;

  constructor(client: Client) {
    this.#client = client;
  }

  async writeUntil(isDone: () => boolean): Promise<void> {
    while (!isDone()) {
      const round = this.#round++;
      expect(round).toBeLessThan(roundsMax);
      const value = String(round).padEnd(1_100, '.');
      const keys = Array.from({ length: recordsPerRound }, (_, i) => `record/${round % roundsKept}/${i}`);
      const success = keys.flatMap((key, i) => [key, `session/${i}`, `cart/${i}`].map((name) => op.put(name, value)));
      // This key is never overwritten, so that no later round hides a lost one.
      const marker = `record/round-${round}`;
      await this.#client.kv.txn({ success: [...success, op.put(marker, '')] }, { retry: 'always' });
      for (const key of keys) this.acknowledged.set(key, value);
      this.acknowledged.set(marker, '');
      await sleep(10);
    }
  }

  async writeDuring(action: () => Promise<void>): Promise<void> {
    let isDone = false;
    await Promise.all([this.writeUntil(() => isDone), action().finally(() => (isDone = true))]);
  }
}

function connect(endpoints: string[]): Client {
  const client = new Client({ endpoints, timeoutMs: 120_000 });
  onTestFinished(() => client.close());
  return client;
}

function isCopying(member: KvdProcess): boolean {
  return existsSync(join(member.options.directory, 'db.defrag'));
}

function runsOf(member: KvdProcess): number {
  return member.log().split('finished defragmenting').length - 1;
}
