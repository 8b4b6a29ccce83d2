/** Runs the same tests on every kind of handle, and on etcd. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client, open, type Quorate } from 'quorate';
import { afterAll, beforeAll, describe } from 'vitest';
import { EtcdProcess, etcdsToCompare, needsEtcd } from '../servers/etcd-process.ts';
import { KvdCluster } from '../servers/kvd-process.ts';

export type Handle = Client | Quorate;
type Defer = (cleanup: () => unknown) => void;

function directory(defer: Defer): string {
  const path = mkdtempSync(join(tmpdir(), 'quorate-handle-'));
  defer(() => rmSync(path, { recursive: true }));
  return path;
}

/** The default limit of etcd, so that one transaction is too large everywhere. */
const tuning = { maxTxnOps: 128 };

/** Calls `defineTests` in a suite for each kind of handle. `handle` works only inside a test. */
export function describeHandles(defineTests: (handle: () => Handle) => void): void {
  const testHandle = (connect: (defer: Defer) => Promise<Handle>): void => {
    const cleanups: (() => unknown)[] = [];
    let handle: Handle;
    beforeAll(async () => {
      handle = await connect((cleanup) => cleanups.unshift(cleanup));
    });
    afterAll(async () => {
      await handle?.close();
      for (const cleanup of cleanups) await cleanup();
    });
    defineTests(() => handle);
  };

  describe('in memory', () => testHandle(() => open({ inMemory: true, tuning })));

  describe('with thread', () => testHandle((defer) => open({ dataDir: directory(defer), thread: true, tuning })));

  describe("on another handle's shared directory", () =>
    testHandle(async (defer) => {
      const options = { dataDir: directory(defer), shared: true, tuning };
      const owner = await open(options);
      defer(() => owner.close());
      return open(options);
    }));

  describe('on kvd', () =>
    testHandle(async (defer) => {
      const cluster = await KvdCluster.start(1, ['--max-txn-ops', String(tuning.maxTxnOps)]);
      defer(() => cluster.close());
      return new Client({ endpoints: cluster.endpoints });
    }));

  describe.each(etcdsToCompare())('on etcd $version', needsEtcd, (installation) =>
    testHandle(async (defer) => {
      const etcd = await EtcdProcess.start({ installation });
      defer(() => etcd.stop());
      return new Client({ endpoints: [etcd.endpoint] });
    }),
  );
}
