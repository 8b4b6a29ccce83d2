/**
 * Clients of a cluster that is wiped, or restored from an older backup. Whether or not its revision
 * went back, a watch fails, a followed map and a live query reload, and the backup recorder starts
 * a new series, so that no series mixes two histories.
 */
import { record, selectSeries } from '@quorate/backup';
import { MemoryDisk } from '@quorate/base';
import { type LiveMap, StoreReplacedError } from '@quorate/client';
import { Collection } from '@quorate/recipes/collection';
import { jitter } from '../../apps/message-faults.ts';
import { type AppContext, SimApp } from '../../apps/sim-app.ts';
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import { BaseWorkload } from '../base-workload.ts';
import { lastChangeOf, recorderDisk, restoredKeys, trueKeys } from './backup.ts';
import { PrivateCluster } from './private-cluster.ts';

const recordKey = 'collection/writes/records/last';

export class Restores extends BaseWorkload {
  readonly #source = new PrivateCluster(this.context.cluster, this.context.random, 'replaceable', recordKey);
  readonly #disk = new MemoryDisk();
  readonly #recorder = new SimApp(this.#source, { name: 'archiver', main: (app) => this.#record(app) });
  readonly #reader = new SimApp(this.#source, {
    name: 'follower',
    main: async (app) => void (await Promise.all([this.#read(app), this.#query(app)])),
  });
  #map: LiveMap<string> | undefined;
  /** The JSON of the live query's records. */
  #result: string | undefined;
  /** The last revision that the current watch delivered, and the history that it belongs to. */
  #watched: { readonly incarnation: number; readonly revision: number } | undefined;
  #isDone = false;

  start(): void {
    this.context.cluster.spawn(this.#run());
  }

  waitingFor(): string | undefined {
    return this.#isDone ? undefined : 'client-restores: its clients to catch up';
  }

  async check(): Promise<string[]> {
    const violations: string[] = [];
    for (const series of (await selectSeries(this.#disk, undefined)).filter(({ fulls }) => fulls.length > 0)) {
      let candidates = this.#source.truths;
      const fulls = series.fulls.map(({ revision }) => revision);
      const last = Math.max(...fulls, await lastChangeOf(this.#disk, series));
      for (let revision = fulls[0]!; revision <= last; revision++) {
        const restored = await restoredKeys(this.#disk, series.number, revision);
        candidates = candidates.filter(
          (truth) => revision <= truth.lastRevision && trueKeys(truth, revision) === restored,
        );
      }
      if (candidates.length === 0) violations.push(`client-restores: series ${series.number} mixes two histories`);
    }
    return violations;
  }

  async #run(): Promise<void> {
    const { random, scheduler, trace, tally } = this.context;
    const source = this.#source;
    await source.replace(0, 2);
    for (const app of [this.#recorder, this.#reader]) {
      app.messageFaults = jitter;
      app.start();
    }
    await this.#waitForReader();
    for (const isBehind of shuffled(random, [true, false])) {
      // A map whose watch has seen nothing yet notices a lower revision only after a minute.
      await this.#writeSome();
      await this.#waitForReader();
      if (chance(random, 85)) await this.#waitForRecorder();
      const keptCount = chance(random, 30) ? 0 : random.below(source.length);
      const lostCount = source.length - keptCount;
      const addedCount = isBehind ? random.below(lostCount) : lostCount + random.below(3);
      if (chance(random, 30)) this.#recorder.crash();
      trace.addFault(`a cluster is restored without its last ${lostCount} writes, and gets ${addedCount} others`);
      await source.replace(keptCount, addedCount);
      tally('replaced clusters');
      this.#recorder.start();
      await this.#waitForReader();
      await scheduler.sleep(logUniform(random, 1, 500));
    }
    await this.#writeSome();
    await this.#waitForRecorder();
    this.#recorder.crash();
    this.#reader.crash();
    source.stop();
    this.#isDone = true;
  }

  async #writeSome(): Promise<void> {
    const { random, scheduler } = this.context;
    for (let left = 1 + random.below(4); left > 0; left--) {
      await this.#source.write();
      await scheduler.sleep(logUniform(random, 1, 200));
    }
  }

  #waitForReader(): Promise<void> {
    const { truth, truths } = this.#source;
    const keys = JSON.stringify(truth.under('k/', truth.lastRevision).sort());
    return this.context.cluster.waitFor(() => {
      const isCurrent = this.#watched?.incarnation === truths.length && this.#watched.revision === truth.lastRevision;
      if (!isCurrent) return 'a watch to follow the replaced cluster';
      if (this.#result !== `[${truth.at(recordKey, truth.lastRevision)?.value ?? ''}]`)
        return 'a live query to have the records of the replaced cluster';
      const isSame = this.#map !== undefined && JSON.stringify([...this.#map].sort()) === keys;
      return isSame ? undefined : 'a map to have the keys of the replaced cluster';
    }, 30_000);
  }

  /** Resolves when the newest series restores the current state. */
  async #waitForRecorder(): Promise<void> {
    const { scheduler } = this.context;
    const { truth } = this.#source;
    const revision = truth.lastRevision;
    for (const endMs = scheduler.nowMs + 30_000; scheduler.nowMs < endMs; await scheduler.sleep(300)) {
      const series = (await selectSeries(this.#disk, undefined)).at(-1);
      const full = series?.fulls.at(-1);
      if (series === undefined || full === undefined) continue;
      if (Math.max(full.revision, await lastChangeOf(this.#disk, series)) !== revision) continue;
      if ((await restoredKeys(this.#disk, series.number, revision)) === trueKeys(truth, revision)) return;
    }
    throw new Error('client-restores: the newest series does not restore the state of the replaced cluster');
  }

  async #record({ db, clock, process: simProcess }: AppContext): Promise<void> {
    const { random, trace } = this.context;
    await record({
      cluster: db,
      clock,
      disk: recorderDisk(this.#disk, simProcess, () => logUniform(random, 1, 30)),
      fullEveryMs: pick(random, [1_000, 3_600_000]),
      keepMs: 0,
      isOnce: false,
      ...(chance(random, 40) && { compareAllBytesMax: 0 }),
      signal: new AbortController().signal,
      onEvent: (event) => trace.add(`the archiver reports ${event.kind}`),
    });
  }

  async #query({ db }: AppContext): Promise<void> {
    for await (const page of new Collection(db, 'writes').follow()) this.#result = JSON.stringify([...page.values()]);
  }

  async #read({ db }: AppContext): Promise<void> {
    [this.#map, this.#watched] = [undefined, undefined];
    this.#map = await db.text.follow('k/', { timeoutMs: Number.POSITIVE_INFINITY, onProblem: () => {} });
    for (;;) {
      try {
        const watcher = db.watch('k/', { prefix: true });
        const { revision } = await watcher.created;
        const incarnation = this.#source.truths.length;
        this.#watched = { incarnation, revision };
        for await (const { header } of watcher) this.#watched = { incarnation, revision: header.revision };
      } catch (error) {
        if (!(error instanceof StoreReplacedError)) throw error;
      }
    }
  }
}
