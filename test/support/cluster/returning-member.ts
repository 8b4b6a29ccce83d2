/**
 * Kills or pauses a member under load and measures its return: the bytes sent to it, the elections
 * caused and the time until it is healthy. Works with both kvd and etcd.
 */
import { formatId } from '@quorate/base';
import { Client } from 'quorate/client';
import { RawClient } from '../clients/raw-client.ts';
import type { EtcdProcess } from '../servers/etcd-process.ts';
import { type KvdProcess, waitFor } from '../servers/kvd-process.ts';
import { leaderOf } from './storm.ts';

/** A kvd or etcd member. */
export interface AnyMember {
  readonly endpoint: string;
  kill(): Promise<unknown>;
  /** Restarts the member and resolves when it is healthy. */
  up(): Promise<void>;
  /** Rejects with the member's log if it exits, or is not healthy in time. */
  healthy(limitMs: number): Promise<void>;
  signal(signal: NodeJS.Signals): void;
}

export function kvdMember(process: KvdProcess): AnyMember {
  return {
    endpoint: process.endpoint,
    kill: () => process.kill('SIGKILL'),
    up: () => {
      process.start();
      return process.healthy();
    },
    healthy: (limitMs) => process.healthy(limitMs),
    signal: (signal) => process.signal(signal),
  };
}

export function etcdMember(process: EtcdProcess): AnyMember {
  return {
    endpoint: process.endpoint,
    kill: () => process.kill(),
    up: () => process.up(),
    healthy: (limitMs) => process.healthy(limitMs),
    signal: (signal) => process.signal(signal),
  };
}

/** An open-loop load of 300 puts/s of 300 bytes each and 200 linearizable reads/s. */
export class ReadersAndWriters {
  static readonly #every10Ms = { puts: 3, reads: 2 };
  readonly #client: Client;
  readonly #timer: ReturnType<typeof setInterval>;
  readonly #startMs = performance.now();
  #steps = 0;
  #written = 0;

  constructor(members: readonly AnyMember[]) {
    this.#client = new Client({ endpoints: members.map(({ endpoint }) => endpoint) });
    this.#timer = setInterval(() => this.#catchUp(), 10);
  }

  /** Waits for `count` more acknowledged puts. */
  async more(count: number): Promise<void> {
    const goal = this.#written + count;
    await waitFor(`${count} writes`, 600_000, async () => (this.#written >= goal ? true : undefined));
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#client.close();
  }

  #catchUp(): void {
    for (; this.#startMs + 10 * this.#steps < performance.now(); this.#steps++) this.#step();
  }

  #step(): void {
    const { puts, reads } = ReadersAndWriters.#every10Ms;
    const ignore = (): void => {};
    for (let i = 0; i < puts; i++) {
      const key = `k/${(this.#steps * puts + i) % 5_000}`;
      const written = (): void => void this.#written++;
      this.#client.text.put(key, 'x'.repeat(300), { timeoutMs: 5_000 }).then(written, ignore);
    }
    for (let i = 0; i < reads; i++) this.#client.text.get('k/1', { timeoutMs: 3_000 }).then(ignore, ignore);
  }
}

/** Measurements of a member's return. */
export interface Return {
  /** Ratio of the bytes sent to the member to the bytes that it missed. */
  readonly sentShare: number;
  /** Number of leader changes since the member went down. */
  readonly elections: number;
  /** Seconds from restart or resume until the member was healthy. */
  readonly healthyS: number;
}

export interface Away {
  /** `restart` kills and restarts a follower. `pause` stops and resumes the leader. */
  readonly fault: 'restart' | 'pause';
  /** Number of writes to wait for before the member returns. */
  readonly writes: number;
}

export async function awayAndBack(
  members: readonly AnyMember[],
  load: ReadersAndWriters,
  { fault, writes }: Away,
): Promise<Return> {
  const leader = await leaderOf({ members });
  const lone = fault === 'pause' ? leader : members[(members.indexOf(leader) + 1) % members.length]!;
  const others = members.filter((member) => member !== lone);
  const ids = await Promise.all([lone, ...others].map(idOf));
  const before = await countsOf(others, ids);
  if (fault === 'pause') lone.signal('SIGSTOP');
  else await lone.kill();
  await load.more(writes);
  const backMs = performance.now();
  if (fault === 'pause') {
    lone.signal('SIGCONT');
    await lone.healthy(120_000);
  } else {
    await lone.up();
  }
  const healthyS = (performance.now() - backMs) / 1_000;
  await waitUntilCaughtUp(lone, await leaderOf({ members: others }));
  // Keep going briefly to include delayed effects of the return.
  await load.more(150);
  const after = await countsOf(others, ids);
  const missedBytes = Math.max(...after.toOthers.map((bytes, i) => bytes - before.toOthers[i]!));
  return {
    sentShare: (after.toLone - before.toLone) / missedBytes,
    elections: after.elections - before.elections,
    healthyS,
  };
}

interface Counts {
  readonly toLone: number;
  /**
   * Bytes sent to each member that stays up. One of them is a follower and receives each entry
   * once.
   */
  readonly toOthers: readonly number[];
  readonly elections: number;
}

/** Reads the metrics of the two members that stay up. The first of `ids` is the third member's. */
async function countsOf(members: readonly AnyMember[], ids: readonly string[]): Promise<Counts> {
  const pages = await Promise.all(members.map(metricsOf));
  const figure = (page: string, series: string): number =>
    Number(
      page
        .split('\n')
        .find((line) => line.startsWith(`${series} `))
        ?.split(' ')[1] ?? 0,
    );
  const sentTo = (id: string): number =>
    pages.reduce((sum, page) => sum + figure(page, `etcd_network_peer_sent_bytes_total{To="${id}"}`), 0);
  const [lone, ...others] = ids;
  return {
    toLone: sentTo(lone!),
    toOthers: others.map(sentTo),
    elections: Math.max(...pages.map((page) => figure(page, 'etcd_server_leader_changes_seen_total'))),
  };
}

/** Fetches a member's metrics, retrying in case it has just closed the pooled connection. */
function metricsOf({ endpoint }: AnyMember): Promise<string> {
  const send = async (): Promise<string> => (await fetch(`http://${endpoint}/metrics`)).text();
  return waitFor('the metrics of a member', 30_000, () => send().catch(() => undefined));
}

async function asked<T>({ endpoint }: AnyMember, send: (client: RawClient) => Promise<T>): Promise<T | undefined> {
  const client = new RawClient(endpoint);
  try {
    return await send(client);
  } catch {
    return undefined;
  } finally {
    client.close();
  }
}

async function idOf(member: AnyMember): Promise<string> {
  const id = await asked(member, async (client) => (await client.status()).header?.memberId);
  return formatId(id ?? 0n);
}

/** Waits until `member` reaches the current applied index of `leader`. */
async function waitUntilCaughtUp(member: AnyMember, leader: AnyMember): Promise<void> {
  const applied = (one: AnyMember): Promise<number | undefined> =>
    asked(one, async (client) => (await client.status(1_000)).raftAppliedIndex);
  const goal = await waitFor('the status of the leader', 60_000, () => applied(leader));
  await waitFor('the member to catch up', 120_000, async () => ((await applied(member)) ?? 0) >= goal || undefined);
}
