/** Three kvd processes, each of which can be isolated from its peers while clients still reach it. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { killServers } from '../launcher.ts';
import { CuttableProxy } from '../network/cuttable-proxy.ts';
import { clusterLocations } from '../ports.ts';
import { KvdProcess } from '../servers/kvd-process.ts';
import { leaderOf } from './storm.ts';

export interface IsolatableOptions {
  /** The kvd of another checkout. */
  readonly program?: string;
  /** A further URL on which each member serves clients. */
  readonly clientUrls?: readonly string[];
}

export class IsolatableCluster {
  readonly members: KvdProcess[] = [];
  readonly #directory = mkdtempSync(join(tmpdir(), 'kvd-isolatable-'));
  /** Proxies in front of the members' peer ports. */
  readonly #cables: CuttableProxy[] = [];

  /** Starts the members, and waits until all are healthy. */
  static async start(options: IsolatableOptions = {}): Promise<IsolatableCluster> {
    const cluster = new IsolatableCluster();
    try {
      await cluster.#start(options);
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  /** Returns the members, with the current leader last. */
  async followersFirst(): Promise<KvdProcess[]> {
    const leader = await leaderOf(this);
    return [...this.members.filter((member) => member !== leader), leader];
  }

  /** Drops all Raft messages to `member`, without closing a connection. */
  isolate(member: KvdProcess): void {
    this.#cables[this.members.indexOf(member)]!.cut();
  }

  async close(): Promise<void> {
    await killServers(this.members);
    for (const cable of this.#cables) cable.close();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #start({ program, clientUrls }: IsolatableOptions): Promise<void> {
    const locations = await clusterLocations(3);
    for (const { peerPort } of locations) this.#cables.push(await CuttableProxy.to(`127.0.0.1:${peerPort}`));
    const peerUrls = this.#cables.map(({ endpoint }) => `http://${endpoint}`);
    const initialCluster = locations.map(({ name }, i) => `${name}=${peerUrls[i]}`).join();
    for (const [i, location] of locations.entries()) {
      const listenUrls = [`http://127.0.0.1:${location.clientPort}`, clientUrls?.[i] ?? []].flat();
      const flags = ['--initial-advertise-peer-urls', peerUrls[i]!, '--listen-client-urls', listenUrls.join()];
      const directory = join(this.#directory, location.name);
      this.members.push(new KvdProcess({ ...location, initialCluster, directory, flags, program }));
    }
    for (const member of this.members) member.start();
    await Promise.all(this.members.map((member) => member.healthy()));
  }
}
