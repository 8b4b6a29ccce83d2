/**
 * Runs `kvctl check consistency` against three real members that are killed, paused, partitioned
 * and powered off. Two of them use read leases. Neither our checker nor Porcupine may find a
 * violation. Applications whose members run in threads also exit and block their event loops.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { needs, scaled } from '@quorate/base/testing';
import { Client } from 'quorate/client';
import { expect, onTestFinished, test } from 'vitest';
import { runKvctl } from '../support/cli/kvctl.ts';
import { RawClient } from '../support/clients/raw-client.ts';
import { type Fault, FaultInjectedCluster } from '../support/cluster/fault-injected-cluster.ts';
import { freshRandom } from '../support/cluster/storm.ts';
import { waitFor } from '../support/servers/kvd-process.ts';
import { needsMounts } from '../support/storage/mounted-disk.ts';
import { porcupineProgram, runPorcupine } from '../support/workloads/porcupine.ts';
import { acknowledgedKeysOf, historyOf, readMostlyProgram } from '../support/workloads/read-mostly.ts';

const durationMs = 1_000 * scaled(5);
const hasPower = needsMounts().skip !== true;
const faults: readonly Fault[] = ['kill', 'pause', 'cut', ...(hasPower ? (['hang', 'power'] as const) : [])];
const closeLimitMs = 120_000;

/** The check can take a while to start on a busy host. */
async function underLoad(endpoint: string): Promise<void> {
  const client = new RawClient(endpoint);
  const isWritten = async (): Promise<true | undefined> =>
    (await client.status()).header!.revision > 20 ? true : undefined;
  await waitFor('writes of the check', 60_000, isWritten).finally(() => client.close());
}

test('both checkers accept the client history of a cluster under faults', needs(porcupineProgram), async () => {
  const cluster = await FaultInjectedCluster.start(freshRandom(), { hasPower, localReaders: ['m1', 'm2'] });
  onTestFinished(() => cluster.close(), closeLimitMs);
  const history = join(cluster.directory, 'history');
  const args = ['--endpoints', cluster.endpoints.join(), '--duration', `${durationMs}ms`, '--history', history];
  const checking = runKvctl(['check', 'consistency', ...args], { limitMs: durationMs + 200_000 });
  await underLoad(cluster.endpoints[0]!);
  const endMs = performance.now() + durationMs;
  const counts = await cluster.suffer(faults, () => performance.now() > endMs);
  const { code, stdout } = await checking;
  console.log(`${JSON.stringify(counts)}\n${stdout}`);
  expect(code).toBe(0);
  expect(await runPorcupine(readFileSync(history, 'utf8'))).toBe('ok');
});

const threadOptions = { ...needs(porcupineProgram), timeout: durationMs + 300_000 };

test('members in threads stay linearizable, and apply each acknowledged write once', threadOptions, async () => {
  const application = { program: readMostlyProgram, programFlags: ['--thread'] };
  const cluster = await FaultInjectedCluster.start(freshRandom(), { ...application, hasPower, localReaders: ['m1'] });
  onTestFinished(() => cluster.close(), closeLimitMs);
  const threadFaults: readonly Fault[] = ['kill', 'exit', 'block', ...(hasPower ? (['power'] as const) : [])];
  const endMs = performance.now() + durationMs;
  let injected = 0;
  // Every fault occurs at least once. An application handles signals only after it has started.
  const isOver = (): boolean => ++injected > threadFaults.length && performance.now() > endMs;
  const counts = await cluster.suffer(threadFaults, isOver, () => cluster.healthy());

  const acknowledged = acknowledgedKeysOf(cluster);
  const client = new Client({ endpoints: cluster.endpoints, timeoutMs: 60_000 });
  const { kvs } = await client.kv.get('once/', { prefix: true, keysOnly: true }).finally(() => client.close());
  await cluster.kill();
  const history = historyOf(cluster);
  console.log(JSON.stringify({ faults: counts, calls: history.length, acknowledged: acknowledged.length }));
  const stored = new Set(kvs.map(({ key }) => String(key)));
  expect({
    lost: acknowledged.filter((key) => !stored.has(key)),
    repeated: kvs.filter(({ version }) => version !== 1).map(({ key }) => String(key)),
  }).toEqual({ lost: [], repeated: [] });
  expect(Math.min(acknowledged.length, history.length)).toBeGreaterThan(0);
  expect(await runPorcupine(history.join('\n'))).toBe('ok');
});
