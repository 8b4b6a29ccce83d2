/** Background operations that can delay a member's responses, and the data that each one needs. */
import { Client } from '@quorate/client';
import {
  CompactionRequest,
  DefragmentRequest,
  MoveLeaderRequest,
  PutRequest,
  RangeRequest,
  RequestOp,
  SnapshotRequest,
  StatusRequest,
  type StatusResponse,
  services,
  TxnRequest,
} from '@quorate/proto';
import { waitFor } from '@quorate/test/launcher';
import { Connection } from '../generator/connection.ts';
import { fill } from '../generator/fill.ts';
import { grantLeases } from '../generator/leases.ts';
import { openWatchers } from '../generator/watchers.ts';
import type { Cluster } from '../servers/cluster.ts';
import type { Member } from '../servers/member.ts';

/** Runs `work` while recording put latency and event loop delay. Can be called more than once. */
export type Watched = (work: () => Promise<void>) => Promise<void>;

export interface Disturbance {
  readonly name: string;
  run(server: Cluster, watched: Watched): Promise<void>;
}

const keyCount = 100_000;
const valueBytes = 256;
const watcherCount = 10_000;
const leaseCount = 100_000;
const putsPerTxn = 100;
const concurrentTxns = 8;
/** Minimum time for which a repeatable operation runs. */
const leastMs = 4_000;
const compactions = 3;
const leaderChanges = 6;
const leaderStaysMs = 1_000;
/** Time for followers to apply the leader's lease grants. */
const settleMs = 2_000;

const { kv, maintenance } = services;
const allKeys = { key: Buffer.from('filled/'), rangeEnd: Buffer.from('filled0') } as const;

/** Operations for a single member that was populated by {@link fillKeys}. */
export const singleMemberDisturbances: readonly Disturbance[] = [
  { name: 'none', run: (_server, watched) => watched(() => pause(leastMs)) },
  {
    name: 'ranges of 100,000 keys',
    run: (server, watched) => repeated(server, watched, kv.methods.range.path, RangeRequest.encode(rangeOfAll())),
  },
  { name: 'compacting 100,000 versions', run: compact },
  {
    name: 'defragmenting',
    run: (server, watched) =>
      repeated(
        server,
        watched,
        maintenance.methods.defragment.path,
        DefragmentRequest.encode(DefragmentRequest.create()),
      ),
  },
  {
    name: 'backups',
    run: (server, watched) =>
      repeated(server, watched, maintenance.methods.snapshot.path, SnapshotRequest.encode(SnapshotRequest.create())),
  },
  { name: '10,000 events/s to 10,000 watchers', run: watch },
];

/** Operations for three members that hold the leases from {@link grantMany}. */
export const clusterDisturbances: readonly Disturbance[] = [
  { name: 'none, three members', run: (_server, watched) => watched(() => pause(leastMs)) },
  { name: 'leader changes with 100,000 leases', run: changeLeaders },
];

/** Operations for three members after {@link leaveFollowerBehind}. */
export const catchUpDisturbances: readonly Disturbance[] = [
  { name: 'none, one follower down', run: (_server, watched) => watched(() => pause(leastMs)) },
  { name: 'catching up through a snapshot', run: catchUp },
];

/** The key that the fan-out scenario watches. It is the first key that the paced writer updates. */
const watchedKey: string = '\0'.repeat(8);

export async function fillKeys(endpoint: string): Promise<void> {
  const connection = await Connection.open(endpoint);
  const value = Buffer.alloc(valueBytes, 'v');
  let next = 0;
  const filler = async (): Promise<void> => {
    while (next < keyCount) {
      const from = next;
      next += putsPerTxn;
      const success = Array.from({ length: putsPerTxn }, (_, i) => {
        const key = Buffer.from(`filled/${String(from + i).padStart(25, '0')}`);
        return RequestOp.create({ requestPut: PutRequest.create({ key, value }) });
      });
      await connection.request(kv.methods.txn.path, TxnRequest.encode(TxnRequest.create({ success })));
    }
  };
  await Promise.all(Array.from({ length: concurrentTxns }, filler));
  connection.close();
}

export async function grantMany(endpoint: string): Promise<void> {
  const connections = await Promise.all(Array.from({ length: 10 }, () => Connection.open(endpoint)));
  await grantLeases(connections, { count: leaseCount, ttl: 3_600 });
  for (const connection of connections) connection.close();
  await pause(settleMs);
}

/** Kills a follower, and writes 200 MB without it. */
export async function leaveFollowerBehind(endpoint: string, server: Cluster): Promise<void> {
  await lastFollower(server).kill();
  await fill({ endpoint, from: 0, to: keyCount, valueBytes: 2_000, callers: 64 });
}

export const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

function rangeOfAll(): RangeRequest {
  return RangeRequest.create({ ...allKeys });
}

async function repeated(server: Cluster, watched: Watched, path: string, request: Buffer): Promise<void> {
  const connection = await Connection.open(server.endpoints[0]!);
  await watched(async () => {
    const untilMs = performance.now() + leastMs;
    while (performance.now() < untilMs) await connection.request(path, request);
  });
  connection.close();
}

async function compact(server: Cluster, watched: Watched): Promise<void> {
  const endpoint = server.endpoints[0]!;
  const client = new Client({ endpoints: [endpoint] });
  const connection = await Connection.open(endpoint);
  for (let i = 0; i < compactions; i++) {
    await fillKeys(endpoint);
    const { header } = await client.unary(kv.methods.range, RangeRequest.create({ key: Buffer.from('x') }));
    const request = CompactionRequest.create({ revision: header!.revision, physical: true });
    await watched(
      async () => void (await connection.request(kv.methods.compact.path, CompactionRequest.encode(request))),
    );
  }
  connection.close();
  client.close();
}

async function watch(server: Cluster, watched: Watched): Promise<void> {
  const endpoint = server.endpoints[0]!;
  const watchers = await openWatchers({ endpoint, count: watcherCount, keyOf: () => watchedKey });
  await watched(() => pause(leastMs));
  watchers.close();
  await pause(settleMs);
}

async function changeLeaders(server: Cluster, watched: Watched): Promise<void> {
  const clients = server.endpoints.map((endpoint) => new Client({ endpoints: [endpoint] }));
  const ids = (await Promise.all(clients.map(statusOf))).map((status) => status.header!.memberId);
  await watched(async () => {
    for (let i = 0; i < leaderChanges; i++) {
      const { leader } = await statusOf(clients[0]!);
      const at = ids.indexOf(leader);
      const targetID = ids[(at + 1) % ids.length]!;
      await clients[at]!.unary(maintenance.methods.moveLeader, MoveLeaderRequest.create({ targetID }));
      await pause(leaderStaysMs);
    }
  });
  for (const client of clients) client.close();
}

async function catchUp(server: Cluster, watched: Watched): Promise<void> {
  const follower = lastFollower(server);
  const clients = [server.endpoints[0]!, follower.endpoint].map((endpoint) => new Client({ endpoints: [endpoint] }));
  const { raftAppliedIndex: missedIndex } = await statusOf(clients[0]!);
  await watched(async () => {
    // In production, the follower has its own cores. Here, it gets only the time that the others leave.
    await follower.start(['chrt', '--idle', '0']);
    await waitFor('the follower to catch up', 300_000, async () => {
      const status = await statusOf(clients[1]!).catch(() => undefined);
      return status !== undefined && status.raftAppliedIndex >= missedIndex ? true : undefined;
    });
  });
  for (const client of clients) client.close();
}

function lastFollower({ members, endpoints }: Cluster): Member {
  return members.find(({ endpoint }) => endpoint === endpoints.at(-1))!;
}

function statusOf(client: Client): Promise<StatusResponse> {
  return client.unary(maintenance.methods.status, StatusRequest.create());
}
