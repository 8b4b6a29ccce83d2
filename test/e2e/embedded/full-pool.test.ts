/** Members keep serving, and warn, while their application occupies all of libuv's pool. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fillThreadPool, needs } from '@quorate/base/testing';
import { open } from 'quorate';
import { expect, onTestFinished, test } from 'vitest';
import { CuttableProxy } from '../../support/network/cuttable-proxy.ts';
import { freePorts } from '../../support/ports.ts';

const walSegmentBytes = 1024 * 1024;
const value = 'v'.repeat(64 * 1024);

test('writes, reads, new WAL segments and reconnects do not wait for the pool', needs('mkfifo'), async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-full-pool-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const addresses = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const cables = await Promise.all(addresses.map((address) => CuttableProxy.to(address)));
  onTestFinished(() => {
    for (const cable of cables) cable.close();
  });
  // A host name makes each connection start with a lookup.
  const urls = cables.map(({ endpoint }) => `http://${endpoint.replace('127.0.0.1', 'localhost')}`);
  const openMember = async (name: string, at: number) => {
    const cluster = { members: { a: urls[0]!, b: urls[1]! }, listenPeerUrls: [`http://${addresses[at]}`] };
    const db = await open({ name, dataDir: join(directory, name), thread: true, cluster, tuning: { walSegmentBytes } });
    onTestFinished(() => db.close());
    return db;
  };
  const [a, b] = await Promise.all([openMember('a', 0), openMember('b', 1)]);
  await a.text.put('first', value);
  const segmentCount = (): number => readdirSync(join(directory, 'b', 'wal')).length;
  const segmentsBefore = segmentCount();

  onTestFinished(fillThreadPool());
  for (const cable of cables) cable.reconnect();
  const patient = { retry: 'always', timeoutMs: 60_000 } as const;
  for (let i = 0; i < (4 * walSegmentBytes) / value.length; i++) await a.text.put(`k${i}`, value, patient);

  expect(await b.text.get('k0', patient)).toBe(value);
  expect(segmentCount()).toBeGreaterThanOrEqual(segmentsBefore + 3);
});

test('a delayed commit causes a process warning, with and without thread', needs('mkfifo'), async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-full-pool-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const plain = await open({ dataDir: join(directory, 'plain') });
  onTestFinished(() => plain.close());
  const threaded = await open({ dataDir: join(directory, 'threaded'), thread: true });
  onTestFinished(() => threaded.close());
  let warningCount = 0;
  const onWarning = ({ message }: Error): void => {
    if (message.startsWith("libuv's thread pool is full")) warningCount++;
  };
  process.on('warning', onWarning);
  onTestFinished(() => void process.off('warning', onWarning));

  // Without a thread, the WAL needs the pool too. The row is still staged when the put resolves.
  await plain.text.put('key', 'value');
  onTestFinished(fillThreadPool());
  await threaded.text.put('key', 'value');

  await expect.poll(() => warningCount, { timeout: 60_000 }).toBe(2);
  expect(await Promise.all([plain.text.get('key'), threaded.text.get('key')])).toEqual(['value', 'value']);
});
