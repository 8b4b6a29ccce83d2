/** Scripts the operator of a fleet whose applications make no calls of their own. */
import type { CrashPointName } from '@quorate/base';
import { PutRequest } from '@quorate/proto';
import type { Member, MemberConfig } from '@quorate/server';
import { Fleet } from '../fleet/fleet.ts';
import { runForcedKvd } from '../fleet/forks.ts';
import type { Replica, ReplicaSpec } from '../fleet/replica.ts';
import { contextOf } from './sabotage.ts';

type Db = NonNullable<Replica['db']>;

export class Scenario {
  readonly fleet: Fleet;

  constructor(seed: number, size: number) {
    this.fleet = new Fleet(contextOf({ seed, size, config: {} }, 0));
    this.fleet.context.injector.heal();
  }

  start(spec: Partial<ReplicaSpec> = {}): Replica {
    return this.fleet.create({ processCount: 1, ...spec, isScript: true });
  }

  /** Starts three voters, and writes `order` at revision 2. */
  async bootstrap(processCount = 1): Promise<[Replica, Replica, Replica]> {
    const voters = [1, 2, 3].map(() => this.start({ processCount })) as [Replica, Replica, Replica];
    await this.put(voters[0], 'open');
    for (const voter of voters) await this.call(voter, (db) => db.text.get('order'));
    return voters;
  }

  /** Retries `call` in the last process of `replica` until it succeeds. */
  async call<T>(replica: Replica, call: (db: Db) => Promise<T>): Promise<T> {
    await this.fleet.ready([replica]);
    const { db, process: simProcess } = replica.apps.at(-1)!.handle!;
    for (let attempt = 1; ; attempt++) {
      try {
        return await new Promise<T>((resolve) => simProcess.guard(() => resolve(call(db)))());
      } catch (error) {
        if (attempt === 10) throw error;
        await this.sleep(1_000);
      }
    }
  }

  async put(replica: Replica, value: string): Promise<number> {
    return (await this.call(replica, (db) => db.kv.put('order', value))).header.revision;
  }

  /** Reads the value and the revision from the replica's own store, once it has a seat. */
  async stored(replica: Replica): Promise<[string, number]> {
    await this.fleet.waitFor(() => (replica.db?.memberId ? undefined : `a seat for ${replica.name}`));
    const { kvs, header } = await this.call(replica, (db) => db.kv.get('order'));
    return [String(kvs[0]?.value), header.revision];
  }

  sleep(ms: number): Promise<void> {
    return this.fleet.cluster.scheduler.sleep(ms);
  }

  stop(...replicas: Replica[]): Promise<unknown> {
    return Promise.all(replicas.map((replica) => this.fleet.stop(replica, { leaves: false })));
  }

  /** Runs kvd on the directory of a stopped replica. Resolves with its revision, or undefined if it crashed at `point`. */
  async force(
    replica: Replica,
    point?: [CrashPointName, number],
    settings: Partial<MemberConfig> = {},
    insists = false,
  ): Promise<number | undefined> {
    let revision: number | undefined;
    const onReady = async (member: Member): Promise<void> => {
      const put = PutRequest.create({ key: Buffer.from('recovered') });
      if (insists) await new Promise((ok, fail) => member.kv.put(put, { ok, encoded: ok, pieces: ok, fail }));
      revision = member.state.store.currentRevision;
    };
    await runForcedKvd(this.fleet, replica, { settings, point, onReady });
    return revision;
  }

  /** Stops `survivor`, and tells the checks of Raft that its history is about to fork. */
  async choose(survivor: Replica): Promise<void> {
    await this.stop(survivor);
    this.fleet.cluster.network.isForked = true;
  }
}

export async function simulate(seed: number, script: (scenario: Scenario) => Promise<void>, size = 3): Promise<void> {
  const scenario = new Scenario(seed, size);
  await scenario.fleet.cluster.simulate(() => script(scenario));
}
