/** A cluster of etcd or kvd processes whose membership a test changes through its leader. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ServiceError } from '@grpc/grpc-js';
import { MemberAddRequest, MemberListRequest, services } from '@quorate/proto';
import { RawClient } from '../support/clients/raw-client.ts';
import { freePorts } from '../support/ports.ts';
import { type EtcdInstallation, EtcdProcess } from '../support/servers/etcd-process.ts';
import { calm, KvdProcess, waitFor } from '../support/servers/kvd-process.ts';

const { memberAdd, memberList, memberPromote, memberRemove, memberUpdate } = services.cluster.methods;

export const changes = ['add voter', 'add learner', 'update', 'promote', 'remove running', 'remove stopped'] as const;
export type Change = (typeof changes)[number];

/** Both servers count a member as healthy once it has been connected for five seconds. */
const healthIntervalMs = 5_200;
const limitMs = 120_000;

interface Member {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly peerUrl: string;
  id: bigint;
  kill(): Promise<unknown>;
}

export class MembershipCluster {
  /** The etcd to run, or undefined for kvd. */
  readonly #installation: EtcdInstallation | undefined;
  readonly #directory = mkdtempSync(join(tmpdir(), 'kvd-test-'));
  readonly #all: Member[] = [];
  /** The running voters. The first one is the leader, and is never stopped. */
  #running: Member[] = [];
  readonly #stopped: Member[] = [];
  #learners: Member[] = [];
  #client!: RawClient;
  #isClosed = false;

  constructor(installation?: EtcdInstallation) {
    this.#installation = installation;
  }

  get size(): number {
    return this.#running.length + this.#stopped.length;
  }

  get stoppedCount(): number {
    return this.#stopped.length;
  }

  get hasQuorum(): boolean {
    return this.#running.length > this.size / 2;
  }

  /** Starts the voters, and learners for later promotions. Resolves when all count as healthy. */
  async start(voterCount: number, learnerCount: number): Promise<void> {
    const voters = await this.#reserve(voterCount);
    await Promise.all(voters.map((voter) => this.#launch(voter, 'new')));
    this.#running = await leaderFirst(voters);
    this.#client = new RawClient(endpointOf(this.#running[0]!));
    this.#learners = await this.#reserve(learnerCount);
    for (const { peerUrl } of this.#learners) {
      const request = MemberAddRequest.create({ peerURLs: [peerUrl], isLearner: true });
      await retryWhile('unhealthy cluster', () => this.#client.call(memberAdd, request, limitMs));
    }
    // etcd members that join concurrently wait for each other's responses until they time out.
    for (const learner of this.#learners) await this.#launch(learner, 'existing');
    const { members } = await this.#client.call(memberList, MemberListRequest.create(), limitMs);
    for (const member of this.#all) member.id = members.find(({ peerURLs }) => peerURLs[0] === member.peerUrl)!.id;
    for (const member of [...this.#running.slice(1), ...this.#learners]) await this.#untilSeen(member, 1);
    await sleep(healthIntervalMs);
  }

  /** Kills a follower and waits until the leader has noticed. */
  async stopOne(): Promise<void> {
    const member = this.#running.pop()!;
    this.#stopped.push(member);
    await member.kill();
    await this.#untilSeen(member, 0);
  }

  /** Returns `accepted` or the error message. A member that was added is removed again. */
  attempt(change: Change): Promise<string> {
    // Without a quorum, most changes can only time out.
    return this.#request(change, this.hasQuorum ? limitMs : 500).then(
      () => 'accepted',
      (error: ServiceError) => error.details ?? Promise.reject(error),
    );
  }

  /** Resolves once a write has been committed. */
  async write(): Promise<void> {
    await this.#client.put('key', 'value', limitMs);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#client?.close();
    await Promise.all(this.#all.map((member) => member.kill()));
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #request(change: Change, timeoutMs: number): Promise<void> {
    const client = this.#client;
    if (change === 'add voter' || change === 'add learner') {
      const isLearner = change === 'add learner';
      const peerURLs = [`http://127.0.0.1:${(await freePorts(1))[0]}`];
      const { member } = await client.call(memberAdd, { peerURLs, isLearner }, timeoutMs);
      // A single member has no quorum until the second voter starts.
      if (isLearner || this.size > 1) await client.call(memberRemove, { id: member!.id }, timeoutMs);
    } else if (change === 'update') {
      const { id, peerUrl } = this.#stopped[0] ?? this.#running.at(-1)!;
      await client.call(memberUpdate, { id, peerURLs: [peerUrl] }, timeoutMs);
    } else if (change === 'promote') {
      const { id } = this.#learners.at(-1)!;
      await retryWhile('in sync with leader', () => client.call(memberPromote, { id }, timeoutMs));
      this.#running.push(this.#learners.pop()!);
    } else {
      const members = change === 'remove running' ? this.#running : this.#stopped;
      await client.call(memberRemove, { id: members.at(-1)!.id }, timeoutMs);
      await members.pop()!.kill();
    }
  }

  async #reserve(count: number): Promise<Member[]> {
    const ports = await freePorts(2 * count);
    const members = Array.from({ length: count }, (_, i): Member => {
      const [clientPort, peerPort] = [ports[2 * i]!, ports[2 * i + 1]!];
      const peerUrl = `http://127.0.0.1:${peerPort}`;
      return { name: `m${peerPort}`, clientPort, peerPort, peerUrl, id: 0n, kill: () => Promise.resolve() };
    });
    this.#all.push(...members);
    return members;
  }

  #launch(member: Member, state: 'new' | 'existing'): Promise<void> {
    if (this.#isClosed) throw new Error('the cluster is closed');
    const initialCluster = this.#all.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
    const flags = [...calm, '--max-learners', '9', '--initial-cluster-state', state];
    const installation = this.#installation;
    if (installation === undefined) {
      const kvd = new KvdProcess({ ...member, directory: join(this.#directory, member.name), initialCluster, flags });
      member.kill = () => kvd.kill('SIGKILL');
      kvd.start();
      return kvd.healthy();
    }
    const etcd = EtcdProcess.create({ installation, flags }, { ...member, initialCluster });
    member.kill = async () => etcd.stop();
    return etcd.up();
  }

  /** Waits until the leader reports the member as connected (1) or disconnected (0). */
  async #untilSeen({ id, name }: Member, value: 0 | 1): Promise<void> {
    const series = new RegExp(`^etcd_network_active_peers\\{.*Remote="${id.toString(16)}"\\} ${value}$`, 'm');
    await waitFor(`etcd_network_active_peers of ${name} to be ${value}`, limitMs, async () => {
      const response = await fetch(`http://${endpointOf(this.#running[0]!)}/metrics`);
      return series.test(await response.text()) || undefined;
    });
  }
}

async function leaderFirst(voters: readonly Member[]): Promise<Member[]> {
  for (const voter of voters) {
    const client = new RawClient(endpointOf(voter));
    const { header, leader } = await client.status(limitMs).finally(() => client.close());
    if (leader === header!.memberId) return [voter, ...voters.filter((other) => other !== voter)];
  }
  throw new Error('the cluster has no leader');
}

function retryWhile<T>(message: string, call: () => Promise<T>): Promise<T> {
  const retry = (error: Error) => (error.message.includes(message) ? undefined : Promise.reject(error));
  return waitFor(`a response other than "${message}"`, limitMs, () => call().catch(retry));
}

function endpointOf({ clientPort }: Member): string {
  return `127.0.0.1:${clientPort}`;
}
