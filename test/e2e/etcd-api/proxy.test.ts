/** Large writes through HAProxy, which stops forwarding a client's streams while one of them is blocked. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ServiceError } from '@grpc/grpc-js';
import { needs } from '@quorate/base/testing';
import { kvErrors, PutRequest, services } from '@quorate/proto';
import { Client } from 'quorate/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { RawClient } from '../../support/clients/raw-client.ts';
import { isHealthy, ServerProcess, waitFor } from '../../support/launcher.ts';
import { freePorts } from '../../support/ports.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

describe('a member with a memory limit behind HAProxy', needs('haproxy'), () => {
  let cluster: KvdCluster;
  let proxy: ServerProcess;
  let grpcEndpoint: string;
  let jsonEndpoint: string;

  beforeAll(async () => {
    cluster = await KvdCluster.start(1, ['--memory-budget-bytes=256000000']);
    [grpcEndpoint, jsonEndpoint] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string];
    const config = join(cluster.members[0]!.options.directory, '..', 'haproxy.cfg');
    const lines = [
      ...['defaults', 'mode http', 'timeout connect 20s', 'timeout client 1h', 'timeout server 1h'],
      ...['listen store', `bind ${grpcEndpoint} proto h2`, `bind ${jsonEndpoint}`],
      `server member ${cluster.endpoints[0]} proto h2`,
    ];
    writeFileSync(config, `${lines.join('\n')}\n`);
    proxy = new ServerProcess(['haproxy', '-db', '-f', config], `${config}.log`);
    await waitFor('HAProxy', 60_000, () => isHealthy(jsonEndpoint));
  });

  afterAll(async () => {
    await proxy.kill('SIGKILL');
    await cluster.close();
  });

  /** Sends `count` puts of 1 MB concurrently with grpc-js, which interleaves their frames. */
  async function outcomesOfPuts(count: number, isConnected = false): Promise<Set<string>> {
    const client = new RawClient(grpcEndpoint);
    onTestFinished(() => client.close());
    const put = (value: Buffer): Promise<string> =>
      client.call(services.kv.methods.put, PutRequest.create({ key: Buffer.from('k'), value }), 60_000).then(
        () => 'ok',
        (error: ServiceError) => error.details,
      );
    // Until HAProxy has a connection to the member, it opens one for each stream.
    if (isConnected) await put(Buffer.of(1));
    const outcomes = await Promise.all(Array.from({ length: count }, () => put(Buffer.alloc(1_000_000))));
    expect(await put(Buffer.of(1))).toBe('ok');
    return new Set(outcomes);
  }

  test.for([false, true])('completes concurrent large puts (after a first call: %s)', async (isConnected) => {
    expect(await outcomesOfPuts(12, isConnected)).toEqual(new Set(['ok']));
  });

  test('rejects those that cannot fit together, and logs why', async () => {
    expect(await outcomesOfPuts(60, true)).toEqual(new Set(['ok', kvErrors.tooManyRequests.message]));
    expect(readFileSync(cluster.members[0]!.logPath, 'utf8')).toContain('rejected large requests');
  });

  test("completes puts of mixed sizes from quorate's client", async () => {
    const client = new Client({ endpoints: [grpcEndpoint], timeoutMs: 60_000 });
    onTestFinished(() => client.close());
    const sizes = Array.from({ length: 120 }, (_, i) => [1_000_000, 100, 30_000, 300_000][i % 4]!);
    await Promise.all(sizes.map((size, i) => client.bytes.put(`mixed/${i}`, Buffer.alloc(size))));
    const values = await Promise.all(sizes.map((_, i) => client.bytes.get(`mixed/${i}`)));
    expect(values.map((value) => value?.length)).toEqual(sizes);
  });

  test('completes large puts through the JSON gateway', async () => {
    const body = JSON.stringify({ key: 'aw==', value: Buffer.alloc(500_000).toString('base64') });
    const put = async (): Promise<number> => {
      const response = await fetch(`http://${jsonEndpoint}/v3/kv/put`, { method: 'POST', body });
      await response.text();
      return response.status;
    };
    expect(await Promise.all(Array.from({ length: 12 }, put))).toEqual(Array(12).fill(200));
  });
});
