/** Starts three replicas of each store on loopback, with a way to kill the leader. */
import { type ChildProcess, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client } from '@quorate/client';
import { killServers, ServerProcess, waitFor } from '@quorate/test/launcher';
import { Redis } from 'ioredis';
import { type RestartableMember, startTrio } from './restartable-cluster.ts';
import type { Kind } from './servers.ts';

export interface Cluster {
  /** Environment variables that tell the services how to connect. */
  readonly env: NodeJS.ProcessEnv;
  /** Process ids of all servers in the cluster. */
  readonly pids: readonly number[];
  killLeader(): Promise<void>;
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

/**
 * Starts a Redis primary, two replicas and three sentinels. `appendfsync` enables the append-only
 * file with that policy.
 */
export async function startRedis(directory: string, port: number, appendfsync?: string): Promise<Cluster> {
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  const servers = [0, 1, 2].map((i) => {
    const follows = i === 0 ? [] : ['--replicaof', `127.0.0.1 ${port}`];
    const aof = appendfsync ? ['--appendonly', 'yes', '--appendfsync', appendfsync, '--appenddirname', `aof-${i}`] : [];
    return spawnRedis(directory, `redis-${i}`, '--port', String(port + i), ...follows, ...aof);
  });
  const sentinelPorts = [3, 4, 5].map((i) => port + i);
  const sentinels = sentinelPorts.map((sentinelPort) => {
    const file = join(directory, `sentinel-${sentinelPort}.conf`);
    const downAfter = `sentinel down-after-milliseconds main ${sentinelDownAfterMs}`;
    writeFileSync(file, `port ${sentinelPort}\nsentinel monitor main 127.0.0.1 ${port} 2\n${downAfter}\n`);
    return spawnRedis(directory, `sentinel-${sentinelPort}`, file, '--sentinel');
  });
  const stop = (): Promise<void> => killServers([...sentinels, ...servers]);
  try {
    await untilReplicated(port);
    await Promise.all(sentinelPorts.map((sentinelPort) => untilComplete(sentinelPort)));
  } catch (error) {
    await stop();
    throw new Error(`Redis failed to start; see the logs in ${directory}`, { cause: error });
  }
  const pids = [...sentinels, ...servers].map(({ pid }) => pid);
  return { env: { PORTS: sentinelPorts.join() }, pids, killLeader: () => killServers([servers[0]!]), stop };
}

/** Starts one Redis server without replicas or an append-only file. */
export async function startRedisServer(directory: string, port: number): Promise<Cluster> {
  mkdirSync(directory, { recursive: true });
  const server = spawnRedis(directory, 'redis', '--port', String(port));
  const stop = (): Promise<void> => killServers([server]);
  try {
    await pollRedis(port, async (redis) => (await redis.ping()) === 'PONG');
  } catch (error) {
    await stop();
    throw new Error(`Redis failed to start; see the logs in ${directory}`, { cause: error });
  }
  return { env: {}, pids: [server.pid], killLeader: stop, stop };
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

/** Starts three etcd or kvd members. */
export async function startMembers(kind: Kind, directory: string, port: number): Promise<Cluster> {
  return clusterOf(await servingTrio(kind, directory, port));
}

/** Starts two kvd members. The third will be embedded in the service's process. */
export async function startEmbedded(directory: string, port: number): Promise<Cluster> {
  const members = await servingTrio('kvd', directory, port);
  const third = members.pop()!;
  await third.kill();
  const urls = [0, 1, 2].map((i) => [`m${i + 1}`, `http://127.0.0.1:${port + 2 * i + 1}`]);
  const options = { name: 'm3', dataDir: join(directory, 'm3'), cluster: { members: Object.fromEntries(urls) } };
  return { ...clusterOf(members), env: { MEMBER: JSON.stringify(options) } };
}

async function servingTrio(kind: Kind, directory: string, port: number): Promise<RestartableMember[]> {
  const members = startTrio({ kind, directory, port, flags: [] });
  try {
    await leaderOf(members);
    return members;
  } catch (error) {
    await killServers(members);
    throw new Error(`${kind} failed to start; see the logs in ${directory}`, { cause: error });
  }
}

function clusterOf(members: readonly RestartableMember[]): Cluster {
  return {
    env: { PORTS: members.map(({ endpoint }) => endpoint.split(':')[1]).join() },
    pids: members.map(({ pid }) => pid),
    killLeader: async () => (await leaderOf(members)).kill(),
    stop: () => killServers(members),
  };
}

function leaderOf(members: readonly RestartableMember[]): Promise<RestartableMember> {
  return waitFor('a leader', startLimitMs, async () => members[(await Promise.all(members.map(leads))).indexOf(true)]);
}

async function leads({ endpoint }: RestartableMember): Promise<boolean> {
  const client = new Client({ endpoints: [endpoint], timeoutMs: 1_000 });
  try {
    const { leader, header } = await client.maintenance.status();
    return leader === header?.memberId;
  } catch {
    return false;
  } finally {
    client.close();
  }
}

/** Kills the processes that are still running, and waits for them to exit. */
export async function killAll(children: readonly ChildProcess[]): Promise<void> {
  await Promise.all(
    children.map(async (child) => {
      if (child.exitCode !== null || child.signalCode !== null) return;
      const exited = once(child, 'exit');
      child.kill('SIGKILL');
      await exited;
    }),
  );
}
