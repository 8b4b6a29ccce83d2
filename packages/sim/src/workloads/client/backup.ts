/**
 * The continuous backup recorder, whose process crashes but keeps its disk. It keeps up with the
 * cluster, starts a new series only after a compaction, and restores recorded revisions exactly.
 */
import {
  BackupError,
  listChanges,
  openState,
  type RecorderEvent,
  record,
  selectSeries,
  verifyBackup,
} from '@quorate/backup';
import { MemoryDisk } from '@quorate/base';
import { op } from '@quorate/client';
import { KeyValue } from '@quorate/proto';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import { SimDisk } from '../../cluster/sim-disk.ts';
import type { WorkloadContext, WorkloadType } from '../workload.ts';
import { Aborted, type Actor, ClientWorkload, clientWorkload } from './client-workload.ts';

class Backups extends ClientWorkload {
  readonly #disk = new MemoryDisk();
  #stop = new AbortController();
  #hasCaughtUp = false;
  /** The revision that the final, single run reported. */
  #finalRevision: number | undefined;

  constructor(context: WorkloadContext, name: string) {
    super(context, name);
    this.spawn(
      'source',
      1,
      (actor) => {
        this.repeat(actor, 'a write', () => this.#write(actor), 1_000);
        this.background(() => this.#monitor(actor));
      },
      true,
    );
    this.spawn('recorder', 1, (actor) => this.#record(actor));
  }

  override stop(): void {
    super.stop();
    this.#stop.abort(new Aborted());
  }

  protected override missing(): string | undefined {
    if (this.phase === 'healed') return this.#hasCaughtUp ? undefined : 'the recorder to catch up';
    return this.#finalRevision === undefined ? 'the last run of the recorder' : undefined;
  }

  async check(): Promise<string[]> {
    const all = await selectSeries(this.#disk, undefined);
    const violations = (await verifyBackup(this.#disk)).problems.map(({ file, reason }) => `${file}: ${reason}`);
    violations.push(...(await this.#compare(all.at(-1)!.number, this.#finalRevision!)));
    for (const series of all.filter(({ fulls }) => fulls.length > 0)) {
      const first = series.fulls[0]!.revision;
      const last = Math.max(first, await this.#lastChange([series]));
      for (const revision of new Set([first, last, first + this.random.below(last - first + 1)])) {
        violations.push(...(await this.#compare(series.number, revision)));
      }
    }
    return violations;
  }

  async #write(actor: Actor): Promise<boolean> {
    const success = ['a', 'b', 'c', 'd']
      .filter(() => chance(this.random, 40))
      .map((key) => (chance(this.random, 25) ? op.delete(key) : op.put(key, this.newId(actor))));
    await actor.space.kv.txn({ success: [...success, op.put('last', '')] }, { timeoutMs: 1_000 });
    return true;
  }

  /** Runs the recorder, and restarts it like a service manager. */
  async #record(actor: Actor): Promise<void> {
    const { db, clock, process: simProcess } = actor;
    const { random } = this;
    const syncMs = logUniform(random, 1, 100);
    const device = {
      wait: (part: number) => simProcess.later(part * syncMs, () => {}),
      isFull: () => false,
      failsSyncs: () => false,
    };
    const options = {
      cluster: db,
      clock,
      disk: new SimDisk(this.#disk, device),
      fullEveryMs: pick(random, [1_000, 3_600_000]),
      keepMs: pick(random, [0, 0, 3_000]),
      limits: { sizeBytes: logUniform(random, 300, 30_000), ageMs: 3_600_000 },
      onEvent: (event: RecorderEvent) => this.#note(actor, event),
    };
    while (this.#finalRevision === undefined) {
      const isFinal = this.phase === 'stopped';
      const isOnce = isFinal || (this.phase === 'faults' && chance(random, 25));
      const floor = this.context.cluster.truth.lastRevision;
      const stop = new AbortController();
      this.#stop = stop;
      clock.after(logUniform(random, 500, 30_000), () => this.phase === 'faults' && stop.abort(new Aborted()));
      try {
        const revision = await record({ ...options, isOnce, signal: stop.signal });
        this.expect(
          !isOnce || revision >= floor,
          () => `a single run stopped at ${revision}, before revision ${floor}`,
        );
        if (isFinal) this.#finalRevision = revision;
      } catch (error) {
        this.log(actor, `exits: ${error}`);
        // A single run gives up on a cluster that stalls or keeps disconnecting.
        if (!isOnce || !(error instanceof BackupError)) this.tolerate(error);
      }
      await this.rest(actor, 1_000);
    }
  }

  #note(actor: Actor, event: RecorderEvent): void {
    if (event.kind === 'fullFailed') this.log(actor, `fails to take a full backup: ${event.error}`);
    if ('revision' in event) this.log(actor, `reports ${event.kind} at revision ${event.revision}`);
    if (event.kind !== 'broken') return;
    this.log(actor, `ends its series: ${event.reason}`);
    this.expect(event.reason === 'compacted', () => `the recorder ended a series with the reason ${event.reason}`);
  }

  async #monitor(actor: Actor): Promise<void> {
    while (!this.#hasCaughtUp) {
      await this.rest(actor, 1_000);
      if (this.phase === 'faults') continue;
      this.#hasCaughtUp = (await this.#lastChange(await selectSeries(this.#disk, undefined))) > this.healedRevision;
    }
  }

  async #lastChange(series: Awaited<ReturnType<typeof selectSeries>>): Promise<number> {
    let last = 0;
    await listChanges(this.#disk, { series, prefix: '' }, (changes) => {
      last = Math.max(last, changes.at(-1)?.revision ?? 0);
    });
    return last;
  }

  async #compare(series: number, revision: number): Promise<string[]> {
    const { truth } = this.context.cluster;
    const { state } = await openState(this.#disk, { series, revision });
    const restored: string[] = [];
    for await (const versions of state.versions()) {
      for (const { key, main, record } of versions)
        restored.push(`${key} ${main} ${KeyValue.decode(record).value.toString('latin1')}`);
    }
    await state.close();
    const expected = truth
      .under('', revision)
      .map(([key, value]) => `${key} ${truth.at(key, revision)!.modRevision} ${value}`);
    this.context.tally('restored revisions');
    return restored.sort().join() === expected.sort().join()
      ? []
      : [`series ${series} restores a wrong revision ${revision}`];
  }
}

export const backupWorkload: WorkloadType = clientWorkload('client-backup', 20, Backups);
