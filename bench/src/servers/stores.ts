/** Starts kvd and one Redis server. With several members, all connections cross a delaying proxy. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { isHealthy, killServers, memberFlags, ServerProcess } from '@quorate/test/launcher';
import { Redis } from 'ioredis';
import { median } from '../common/report.ts';
import { killAll } from './clusters.ts';
import { programOf } from './servers.ts';

interface Servers {
  /** The ports that clients connect to. */
  readonly ports: readonly number[];
  readonly pids: readonly number[];
}

export interface Stores {
  readonly members: number;
  readonly kvd: Servers;
  readonly redis: Servers;
  /** Median time of a ping to the idle Redis server. */
  readonly roundTripMs: number;
  /** Returns the number of watch responses that the members have sent. */
  countWatchResponses(): Promise<number>;
  stop(): Promise<void>;
}

const redisPort = 28_300;
/** Offset from the port of a server to that of its proxy. */
const proxyOffset = 20;
const watchResponsesPattern = /^grpc_server_msg_sent_total\{[^}]*grpc_method="Watch"[^}]*\} (\S+)$/m;

export async function startStores(members: number, directory: string): Promise<Stores> {
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  // The peer port of a member follows its client port.
  const clientPorts = Array.from({ length: members }, (_, i) => redisPort + 2 + 2 * i);
  const advertised = (port: number): number => (members > 1 ? port + proxyOffset : port);
  const routes = [redisPort, ...clientPorts.flatMap((port) => [port, port + 1])].map(
    (port) => `${advertised(port)}:${port}`,
  );
  const proxies = members > 1 ? [fork(new URL('./delay-proxy.js', import.meta.url), routes)] : [];
  await Promise.all(proxies.map((proxy) => once(proxy, 'message')));

  const { command, args } = programOf('kvd');
  const initialCluster = clientPorts.map((port) => `m${port}=${urlOf(advertised(port + 1))}`).join();
  const kvds = clientPorts.map((port) => {
    const flags = memberFlags({
      name: `m${port}`,
      dataDir: join(directory, `m${port}`),
      clientUrl: urlOf(advertised(port)),
      peerUrl: urlOf(advertised(port + 1)),
      listenClientUrls: urlOf(port),
      listenPeerUrls: urlOf(port + 1),
      initialCluster,
      logLevel: 'error',
    });
    return new ServerProcess([command, ...args, ...flags], join(directory, `m${port}.log`));
  });
  const redisFlags = ['--bind', '127.0.0.1', '--port', String(redisPort), '--dir', directory, '--appendonly', 'yes'];
  const redis = new ServerProcess(['redis-server', ...redisFlags], join(directory, 'redis.log'));
  const stop = async (): Promise<void> => {
    await Promise.all([killServers([...kvds, redis]), killAll(proxies)]);
  };
  try {
    for (const [i, kvd] of kvds.entries())
      await kvd.waitFor('kvd healthy', 30_000, () => isHealthy(`127.0.0.1:${clientPorts[i]}`));
    return {
      members,
      kvd: { ports: clientPorts.map(advertised), pids: kvds.map(({ pid }) => pid) },
      redis: { ports: [advertised(redisPort)], pids: [redis.pid] },
      roundTripMs: await measureRoundTripMs(advertised(redisPort)),
      countWatchResponses: async () => (await Promise.all(clientPorts.map(watchResponsesOf))).reduce((a, b) => a + b),
      stop,
    };
  } catch (error) {
    await stop();
    throw error;
  }
}

function urlOf(port: number): string {
  return `http://127.0.0.1:${port}`;
}

async function measureRoundTripMs(port: number): Promise<number> {
  const redis = new Redis({ host: '127.0.0.1', port });
  const samples: number[] = [];
  try {
    while (samples.length < 100) {
      const startedMs = performance.now();
      await redis.ping();
      samples.push(performance.now() - startedMs);
    }
  } finally {
    redis.disconnect();
  }
  return median(samples);
}

async function watchResponsesOf(port: number): Promise<number> {
  const metrics = await (await fetch(`${urlOf(port)}/metrics`)).text();
  return Number(watchResponsesPattern.exec(metrics)?.[1] ?? 0);
}
