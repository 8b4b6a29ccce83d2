/** Starts Redis on loopback. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { killServers, ServerProcess, waitFor } from '@quorate/test/launcher';
import { Redis } from 'ioredis';

export interface RedisServers {
  /** The ports that clients connect to: those of the sentinels, if there are any. */
  readonly ports: readonly number[];
  readonly pids: readonly number[];
  stop(): Promise<void>;
}

const startLimitMs = 60_000;
/** Matches the election timeout of etcd and kvd. Sentinel's default is 30 seconds. */
const sentinelDownAfterMs = 1_000;

/** Returns the path and version of redis-server on the PATH, or undefined if it is missing. */
export function findRedis(): { readonly path: string; readonly version: string } | undefined {
  const command = 'command -v redis-server && redis-server --version';
  const { stdout, status } = spawnSync('sh', ['-c', command], { encoding: 'utf8' });
  if (status !== 0) return undefined;
  return { path: stdout.split('\n')[0]!, version: /v=(\S+)/.exec(stdout)![1]! };
}

/** Starts a Redis primary, two replicas and three sentinels. The servers sync once per second. */
export function startReplicatedRedis(directory: string, port: number): Promise<RedisServers> {
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  const servers = [0, 1, 2].map((i) => {
    const follows = i === 0 ? [] : ['--replicaof', `127.0.0.1 ${port}`];
    const aof = ['--appendonly', 'yes', '--appendfsync', 'everysec', '--appenddirname', `aof-${i}`];
    return spawnRedis(directory, `redis-${i}`, '--port', String(port + i), ...follows, ...aof);
  });
  const sentinelPorts = [3, 4, 5].map((i) => port + i);
  const sentinels = sentinelPorts.map((sentinelPort) => {
    const file = join(directory, `sentinel-${sentinelPort}.conf`);
    const downAfter = `sentinel down-after-milliseconds main ${sentinelDownAfterMs}`;
    writeFileSync(file, `port ${sentinelPort}\nsentinel monitor main 127.0.0.1 ${port} 2\n${downAfter}\n`);
    return spawnRedis(directory, `sentinel-${sentinelPort}`, file, '--sentinel');
  });
  return whenReady([...sentinels, ...servers], sentinelPorts, async () => {
    await untilReplicated(port);
    await Promise.all(sentinelPorts.map(untilComplete));
  });
}

/** Starts one Redis server. By default, it has no append-only file. */
export function startRedis(directory: string, port: number, ...flags: string[]): Promise<RedisServers> {
  mkdirSync(directory, { recursive: true });
  const server = spawnRedis(directory, 'redis', '--port', String(port), ...flags);
  return whenReady([server], [port], () => pollRedis(port, async (redis) => (await redis.ping()) === 'PONG'));
}

/** Kills the servers if `untilReady` rejects. */
async function whenReady(
  servers: readonly ServerProcess[],
  ports: readonly number[],
  untilReady: () => Promise<void>,
): Promise<RedisServers> {
  const stop = (): Promise<void> => killServers(servers);
  try {
    await untilReady();
  } catch (error) {
    await stop();
    throw new Error(`Redis failed to start\n${servers.map((server) => server.log()).join('')}`, { cause: error });
  }
  return { ports, pids: servers.map(({ pid }) => pid), stop };
}

function spawnRedis(directory: string, name: string, ...args: string[]): ServerProcess {
  const options = ['--bind', '127.0.0.1', '--dir', directory, '--dbfilename', `${name}.rdb`];
  return new ServerProcess(['redis-server', ...args, ...options], join(directory, `${name}.log`));
}

/** Resolves when both replicas are in sync. Redis delays the initial sync by five seconds. */
function untilReplicated(port: number): Promise<void> {
  return pollRedis(port, async (primary) => {
    const info = await primary.info('replication');
    return info.match(/state=online/g)?.length === 2;
  });
}

/** Resolves when a sentinel has discovered both replicas and the other two sentinels. */
function untilComplete(port: number): Promise<void> {
  return pollRedis(port, async (sentinel) => {
    const info = (await sentinel.call('SENTINEL', 'MASTER', 'main')) as string[];
    const number = (name: string): number => Number(info[info.indexOf(name) + 1]);
    return number('num-slaves') === 2 && number('num-other-sentinels') === 2;
  });
}

async function pollRedis(port: number, isDone: (server: Redis) => Promise<boolean>): Promise<void> {
  const server = new Redis({ port });
  // Ignore connection errors until the server is listening.
  server.on('error', () => {});
  try {
    await waitFor(`Redis on port ${port}`, startLimitMs, async () => (await isDone(server)) || undefined);
  } finally {
    server.disconnect();
  }
}
