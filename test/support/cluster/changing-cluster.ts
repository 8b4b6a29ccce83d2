/**
 * A cluster of real kvd processes that supports membership changes. close() kills every process
 * that it started.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  type Member,
  MemberAddRequest,
  MemberListRequest,
  MemberPromoteRequest,
  MemberRemoveRequest,
  MemberUpdateRequest,
  type StatusResponse,
  services,
} from '@quorate/proto';
import { RawClient } from '../clients/raw-client.ts';
import { killServers } from '../launcher.ts';
import { clusterLocations, freePorts, type MemberLocation } from '../ports.ts';
import { KvdProcess, waitFor } from '../servers/kvd-process.ts';
import { leaderOf } from './storm.ts';

const { memberAdd, memberList, memberPromote, memberRemove, memberUpdate } = services.cluster.methods;

/** Time limit for retrying a membership change that is rejected or lost, in milliseconds. */
const timeoutMs = 40_000;

export class ChangingCluster {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'kvd-changing-'));
  readonly flags: readonly string[];
  /** Current members, by name. */
  readonly members: Map<string, KvdProcess> = new Map();
  readonly #everyone: KvdProcess[] = [];
  readonly #joined = new Set<KvdProcess>();

  private constructor(flags: readonly string[]) {
    this.flags = flags;
  }

  /** Starts members m1, m2, … and waits until they are healthy. */
  static async start(size: number, flags: readonly string[] = []): Promise<ChangingCluster> {
    const cluster = new ChangingCluster(flags);
    for (const location of await clusterLocations(size)) cluster.members.set(location.name, cluster.#process(location));
    for (const member of cluster.members.values()) member.start();
    try {
      await cluster.healthy();
    } catch (error) {
      await cluster.close();
      throw error;
    }
    return cluster;
  }

  member(name: string): KvdProcess {
    const member = this.members.get(name);
    if (member === undefined) throw new Error(`${name} is not in the cluster`);
    return member;
  }

  /** Creates a process outside the cluster, with free ports and an empty data directory. */
  async newcomer(name: string, initialCluster = ''): Promise<KvdProcess> {
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    return this.#process({ name, clientPort, peerPort, initialCluster });
  }

  /** Adds and starts a member. Resolves with its id without waiting for it to catch up. */
  async add(name: string, options: { readonly isLearner?: boolean } = {}): Promise<bigint> {
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    const peerUrl = `http://127.0.0.1:${peerPort}`;
    const request = MemberAddRequest.create({ peerURLs: [peerUrl], isLearner: options.isLearner ?? false });
    // An attempt that timed out may still have succeeded.
    const members = await this.tryAll(`${name} to be added`, async (client) => {
      const known = (await this.#list(client)).members;
      if (known.some((member) => member.peerURLs[0] === peerUrl)) return known;
      return (await client.call(memberAdd, request, 5_000)).members;
    });
    const added = members.find((member) => member.peerURLs[0] === peerUrl)!;
    const nameOf = (member: Member): string => (member.id === added.id ? name : member.name);
    const initialCluster = members.map((member) => `${nameOf(member)}=${member.peerURLs[0]}`).join(',');
    const process = this.#process({ name, clientPort, peerPort, initialCluster });
    this.members.set(name, process);
    this.#joined.add(process);
    this.startAgain(process);
    return added.id;
  }

  /** Restarts a member with its original flags. */
  startAgain(process: KvdProcess): void {
    process.start({ flags: this.#joined.has(process) ? ['--initial-cluster-state', 'existing'] : [] });
  }

  /**
   * Promotes a learner once it has caught up. Restarts any learner that exited because it found no
   * member to join.
   */
  async promote(id: bigint): Promise<void> {
    await this.tryAll('a learner to be promoted', async (client) => {
      for (const joined of this.#joined) if (this.#isStranded(joined)) this.startAgain(joined);
      const { members } = await this.#list(client);
      if (members.find((member) => member.id === id)?.isLearner === false) return true;
      return client.call(memberPromote, MemberPromoteRequest.create({ id }), 5_000);
    });
  }

  /** Removes a member from the cluster. Its process exits on its own. */
  async remove(name: string): Promise<KvdProcess> {
    const process = this.member(name);
    await this.tryAll(`${name} to be removed`, async (client) => {
      const { members } = await this.#list(client);
      const id = members.find((member) => member.name === name)?.id;
      if (id === undefined) return true;
      return client.call(memberRemove, MemberRemoveRequest.create({ id }), 5_000);
    });
    this.members.delete(name);
    return process;
  }

  async update(id: bigint, peerURLs: string[]): Promise<void> {
    await this.tryAll('peer URLs to be updated', (client) =>
      client.call(memberUpdate, MemberUpdateRequest.create({ id, peerURLs }), 5_000),
    );
  }

  list(): Promise<Member[]> {
    return this.tryAll('the list of members', async (client) => (await this.#list(client)).members);
  }

  /**
   * Waits until a member's local list has the names of all members, which means that it has applied
   * their published attributes.
   */
  async knowsAll(member: KvdProcess): Promise<void> {
    const request = MemberListRequest.create({ linearizable: false });
    await waitFor(`${member.options.name} to know all members`, timeoutMs, async () => {
      const { members } = await this.with(member, (client) => client.call(memberList, request, 5_000));
      return members.length === this.members.size && members.every(({ name }) => name !== '') ? true : undefined;
    });
  }

  async idOf(name: string): Promise<bigint> {
    return (await this.list()).find((member) => member.name === name)!.id;
  }

  /** Retries `run` against each member in turn until it succeeds. */
  async tryAll<T>(what: string, run: (client: RawClient) => Promise<T>): Promise<T> {
    let last: unknown;
    try {
      return await waitFor(what, timeoutMs, async () => {
        for (const member of this.members.values()) {
          if (!member.running) continue;
          try {
            return await this.with(member, run);
          } catch (error) {
            last = error;
          }
        }
        return undefined;
      });
    } catch (error) {
      throw new Error(`${String(error)}; last: ${String(last)}\n${this.log()}`, { cause: last });
    }
  }

  async with<T>(member: KvdProcess, run: (client: RawClient) => Promise<T>): Promise<T> {
    const client = new RawClient(member.endpoint);
    try {
      return await run(client);
    } finally {
      client.close();
    }
  }

  statusOf(member: KvdProcess): Promise<StatusResponse> {
    return this.with(member, (client) => client.status(2_000));
  }

  /** Returns the member that reports itself as leader. */
  leader(): Promise<KvdProcess> {
    return leaderOf({ members: [...this.members.values()] });
  }

  async follower(): Promise<KvdProcess> {
    const leader = await this.leader();
    return [...this.members.values()].find((member) => member !== leader && member.running)!;
  }

  async healthy(limitMs?: number): Promise<void> {
    await Promise.all([...this.members.values()].map((member) => member.healthy(limitMs)));
  }

  log(): string {
    return this.#everyone.map((member) => `--- ${member.options.name}\n${member.log().slice(-1_500)}`).join('\n');
  }

  async close(): Promise<void> {
    await killServers(this.#everyone);
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }

  /** Returns whether a current member's process exited with an error. */
  #isStranded(member: KvdProcess): boolean {
    return this.members.get(member.options.name) === member && !member.running && member.endedBy === 1;
  }

  #list(client: RawClient): Promise<{ members: Member[] }> {
    return client.call(memberList, MemberListRequest.create({ linearizable: true }), 5_000);
  }

  #process(location: MemberLocation): KvdProcess {
    const process = new KvdProcess({ ...location, directory: join(this.directory, location.name), flags: this.flags });
    this.#everyone.push(process);
    return process;
  }
}
