/** A kvd and an etcd that receive the same requests in the same order. */
import { type EtcdInstallation, EtcdProcess } from '../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../support/servers/kvd-process.ts';
import { requestBytesMax, type Sequence, txnOpsMax } from './operations.ts';
import { ServerSide, type Transcript } from './server-side.ts';
import { exceptionsFor, withGrpcJs } from './version-exceptions.ts';
import type { Connect } from './wire.ts';

/** Request limits for both servers, small enough for sequences to reach them. */
const limits = ['--max-txn-ops', String(txnOpsMax), '--max-request-bytes', String(requestBytesMax)];

export class Pair {
  readonly #cluster: KvdCluster;
  readonly #etcd: EtcdProcess;
  readonly #sides: readonly [etcd: ServerSide, kvd: ServerSide];

  private constructor(cluster: KvdCluster, etcd: EtcdProcess, sides: readonly [ServerSide, ServerSide]) {
    this.#cluster = cluster;
    this.#etcd = etcd;
    this.#sides = sides;
  }

  static async start(
    installation: EtcdInstallation,
    connect: Connect,
    kvdFlags: readonly string[] = [],
  ): Promise<Pair> {
    const withoutSync = installation.minor === '3.4' ? [] : ['--unsafe-no-fsync'];
    const [cluster, etcd] = await Promise.all([
      KvdCluster.start(1, [...limits, ...kvdFlags]),
      EtcdProcess.start({ installation, flags: [...limits, ...withoutSync] }),
    ]);
    await waitFor('etcd to report its storage version', 30_000, () => hasOwnStore(etcd.endpoint));
    const isGrpcJs = [...kvdFlags, process.env['KVD_RPC_TRANSPORT']].includes('grpc-js');
    const exceptions = isGrpcJs ? withGrpcJs(exceptionsFor(installation)) : exceptionsFor(installation);
    const sides = await Promise.all([
      ServerSide.open('etcd', etcd.endpoint, connect, exceptions),
      ServerSide.open('kvd', cluster.endpoints[0]!, connect, exceptions),
    ]);
    return new Pair(cluster, etcd, sides);
  }

  /** Runs a sequence on both servers, starting from identical state. */
  async play(sequence: Sequence): Promise<readonly [etcd: Transcript, kvd: Transcript]> {
    await this.#both((side) => side.clear());
    const [etcd, kvd] = this.#sides.map(({ current }) => current) as [number, number];
    const revision = etcd === kvd ? etcd + 1 : Math.max(etcd, kvd) + 3;
    await this.#both((side) => side.begin(revision));
    return this.#both((side) => side.play(sequence));
  }

  /** Returns whether both servers respond. */
  async isAlive(): Promise<boolean> {
    const endpoints = [this.#etcd.endpoint, this.#cluster.endpoints[0]!];
    const responses = await Promise.allSettled(endpoints.map((endpoint) => fetch(`http://${endpoint}/version`)));
    return responses.every(({ status }) => status === 'fulfilled');
  }

  async stop(): Promise<void> {
    for (const side of this.#sides) side.close();
    this.#etcd.stop();
    await this.#cluster.close();
  }

  #both<T>(what: (side: ServerSide) => Promise<T>): Promise<[T, T]> {
    return Promise.all([what(this.#sides[0]), what(this.#sides[1])]);
  }
}

/**
 * Checks that etcd has set its storage version, which 3.6 and later do shortly after first startup.
 */
async function hasOwnStore(endpoint: string): Promise<true | undefined> {
  const versions = (await (await fetch(`http://${endpoint}/version`)).json()) as Readonly<Record<string, string>>;
  return versions['storage'] === undefined || versions['storage'] === versions['etcdcluster'] ? true : undefined;
}
