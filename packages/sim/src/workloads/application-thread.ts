/**
 * The production direct reader of an application whose member has a thread. It can read at any moment
 * of the member: within a Raft turn, during a pause, and after it has stopped or died, until it restarts.
 */
import type { Random } from '@quorate/base';
import { valuesOnlyHeader } from '@quorate/client/internal';
import { type KeyValue, services } from '@quorate/proto';
import { DirectReader, type Member, OwnMetadata, type TableGrant, type TableRenewal } from '@quorate/server';
import { SimTables } from '../apps/sim-tables.ts';
import type { SimProcess } from '../cluster/process.ts';
import { logUniform, pick } from '../cluster/random.ts';
import { probe } from '../cluster/requests.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';

export const valuesOnly: OwnMetadata = new OwnMetadata({ [valuesOnlyHeader]: 'true' });

/** Appends an entry, because the effects of a replaced tail prevent direct reads until the log has passed its end. */
export function extendLog(cluster: SimCluster): void {
  void cluster.requests.send(cluster.leader() ?? cluster.members[0]!, services.kv.methods.deleteRange, probe);
}

export class ApplicationThread {
  readonly #cluster: SimCluster;
  readonly #host: SimMember;
  readonly #process: SimProcess;
  readonly #reader: DirectReader;
  /** The keys whose request is in flight. One each is enough, and spares a slow member. */
  readonly #requested = new Set<string>();

  constructor(cluster: SimCluster, random: Random, host: SimMember, member: Member) {
    const simProcess = host.process!;
    this.#cluster = cluster;
    this.#host = host;
    this.#process = simProcess;
    const table = member.tablePublisher({ countCached: () => {} }, { hasThread: true, share: undefined });
    const originMs = pick(random, [-1, 1]) * logUniform(random, 1, 100_000);
    const clock = { ...host.clock.forProcess((run) => run), nowMs: () => host.clock.nowMs - originMs };
    const renew = async (reads: TableRenewal): Promise<TableGrant> => {
      const grant = await simProcess.later(logUniform(random, 1, 20) - 1, () => table.renew(reads));
      await cluster.scheduler.sleep(logUniform(random, 1, 100) - 1);
      return grant;
    };
    this.#reader = new DirectReader({ clock, source: new SimTables(random, host), renew, isOwner: true });
  }

  /** Resolves with the records of a direct read. Otherwise it returns undefined, and sends a request if `requests` is set. */
  get(keys: readonly string[], requests: boolean): Promise<(KeyValue | undefined)[]> | undefined {
    if (this.#host.process !== this.#process || this.#host.clock.isSuspended) return undefined;
    const page = this.#reader.read({ kind: 'keys', form: 'record', keys, revision: 0 }, '', true);
    if (page !== undefined) return page.then(({ kvs }) => kvs as (KeyValue | undefined)[]);
    if (requests && !this.#requested.has(keys[0]!)) this.#cluster.spawn(this.#request(keys[0]!));
    return undefined;
  }

  async #request(key: string): Promise<void> {
    this.#requested.add(key);
    await this.#cluster.requests.send(this.#host, services.kv.methods.range, { key: Buffer.from(key) }, valuesOnly);
    this.#requested.delete(key);
  }
}
