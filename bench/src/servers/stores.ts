/** Starts kvd and one Redis server. With several members, all connections cross a delaying proxy. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { Redis } from 'ioredis';
import { killAll } from '../common/processes.ts';
import { median } from '../common/report.ts';
import { Cluster } from './cluster.ts';
import { startRedis } from './redis.ts';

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
const kvdPort = redisPort + 2;
const watchResponsesPattern = /^grpc_server_msg_sent_total\{[^}]*grpc_method="Watch"[^}]*\} (\S+)$/m;

export async function startStores(members: number, directory: string): Promise<Stores> {
  const proxyOffset = members > 1 ? 20 : 0;
  const ports = [redisPort, ...Array.from({ length: 2 * members }, (_, i) => kvdPort + i)];
  const routes = ports.map((port) => `${port + proxyOffset}:${port}`);
  const proxies = members > 1 ? [fork(new URL('./delay-proxy.js', import.meta.url), routes)] : [];
  const started = [{ stop: () => killAll(proxies) }];
  const stop = async (): Promise<void> => void (await Promise.all(started.map((each) => each.stop())));
  try {
    await Promise.all(proxies.map((proxy) => once(proxy, 'message')));
    const kvd = await Cluster.start({ kind: 'kvd', size: members, directory, port: kvdPort, proxyOffset });
    started.push(kvd);
    const redis = await startRedis(directory, redisPort, '--appendonly', 'yes');
    started.push(redis);
    return {
      members,
      kvd: { ports: kvd.members.map(({ port }) => port), pids: kvd.pids },
      redis: { ports: [redisPort + proxyOffset], pids: redis.pids },
      roundTripMs: await measureRoundTripMs(redisPort + proxyOffset),
      countWatchResponses: () => countWatchResponses(kvd),
      stop,
    };
  } catch (error) {
    await stop();
    throw error;
  }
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

async function countWatchResponses({ members }: Cluster): Promise<number> {
  const metrics = await Promise.all(members.map((member) => member.metrics()));
  return metrics.reduce((sum, text) => sum + Number(watchResponsesPattern.exec(text)?.[1] ?? 0), 0);
}
