/**
 * The continuous backup recorder, whose process crashes and host loses power. It keeps up with the
 * cluster, starts a new series only after a compaction, and restores recorded revisions exactly,
 * with their TTLs and the last users.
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
import { invariant, type LeaseId, MemoryDisk } from '@quorate/base';
import { Client, op } from '@quorate/client';
import { KeyValue } from '@quorate/proto';
import type { SimProcess } from '../../cluster/process.ts';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import type { ReferenceHistory } from '../../cluster/reference-history.ts';
import { type Device, drawAtomicBytes, latencyShares, SimDisk } from '../../cluster/sim-disk.ts';
import { Aborted, type Actor, ClientWorkload } from './client-workload.ts';

type Series = Awaited<ReturnType<typeof selectSeries>>[number];

export class Backups extends ClientWorkload {
  readonly #disk = new MemoryDisk();
  /** The files in which a power failure left a hole, with their size at that time. */
  readonly #holed = new Map<string, number>();
  /** Share of the syncs during which the recorder crashes, which can tear a write. */
  readonly #syncCrashPercent = pick(this.random, [0, 15, 30, 30, 50, 50]);
  /** Frequent full backups let retention delete corrupt change files before the final check. */
  readonly #hasFrequentFulls = chance(this.random, 30);
  /** The granted TTL of each lease. None ends during a simulation. */
  readonly #ttls = new Map<LeaseId, number>();
  /** The roles that were added, and are never deleted. */
  readonly #roles: string[] = [];
  protected override readonly endsLeases = false;
  #stop = new AbortController();
  #hasCaughtUp = false;
  /** The revision that the final, single run reported. */
  #finalRevision: number | undefined;

  start(): void {
    this.compactOften(15);
    this.spawn('source', 1, (actor) => this.#supply(actor), true);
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
    const excuses = all.flatMap((series) => this.#excuseOf(series) ?? []);
    const violations = (await verifyBackup(this.#disk)).problems
      .map(({ file, reason }) => `${file} ${reason}`)
      .filter((problem) => !excuses.some((excuse) => problem.startsWith(excuse)));
    violations.push(...(await this.#compare(all.at(-1)!.number, this.#finalRevision!)));
    violations.push(...(await this.#compareRoles(all.at(-1)!.number)));
    for (const series of all.filter(({ fulls }) => fulls.length > 0)) {
      const first = series.fulls[0]!.revision;
      const last = Math.max(first, await lastChangeOf(this.#disk, series, this.#excuseOf(series)));
      for (const revision of new Set([first, last, first + this.random.below(last - first + 1)])) {
        violations.push(...(await this.#compare(series.number, revision)));
      }
    }
    return violations;
  }

  #supply(actor: Actor): void {
    this.repeat(actor, 'a write', () => this.#write(actor), 1_000);
    this.repeat(actor, 'a new role', () => this.#addRole(actor), 8_000);
    this.context.cluster.spawn(this.#monitor(actor));
  }

  async #write(actor: Actor): Promise<void> {
    const lease = chance(this.random, 30) ? await this.#grant(actor) : 0n;
    const success = ['a', 'b', 'c', 'd']
      .filter(() => chance(this.random, 40))
      .map((key) => (chance(this.random, 25) ? op.delete(key) : op.put(key, this.newId(actor), { lease })));
    await actor.space.kv.txn({ success: [...success, op.put('last', '')] }, { timeoutMs: 1_000 });
  }

  async #grant({ space }: Actor): Promise<LeaseId> {
    const { id, ttl } = await space.lease.grant(1_000_000 + this.random.below(1_000), {}, { timeoutMs: 1_000 });
    this.#ttls.set(id, ttl);
    return id;
  }

  async #addRole(actor: Actor): Promise<void> {
    const { db } = actor;
    invariant(db instanceof Client, 'roles need a remote client');
    const name = this.newId(actor);
    await db.auth.roleAdd(name, { timeoutMs: 1_000, retry: 'never' });
    // The final run of the recorder may already have started.
    if (this.phase !== 'stopped') this.#roles.push(name);
  }

  /** Runs the recorder, and restarts it like a service manager. */
  async #record(actor: Actor): Promise<void> {
    const { db, clock, process: simProcess } = actor;
    const { random } = this;
    invariant(db instanceof Client, 'the recorder needs a remote client');
    if (chance(random, 85)) simProcess.onDeath(() => this.#losePower());
    const onAccess = (isSync: boolean): void => {
      if (isSync && this.phase === 'faults' && chance(random, this.#syncCrashPercent)) this.strike(actor, 'crashes');
      else if (chance(random, 10)) this.disturb(actor);
    };
    // A disk that stayed slow could need minutes for the backlog of a busy cluster.
    const syncMs = logUniform(random, 1, 100);
    const options = {
      cluster: db,
      clock,
      disk: recorderDisk(this.#disk, simProcess, () => (this.phase === 'faults' ? syncMs : 1), onAccess),
      fullEveryMs: this.#hasFrequentFulls ? 1_000 : 3_600_000,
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
        const isComplete = !isOnce || revision >= floor;
        this.expect(isComplete, () => `a single run stopped at ${revision}, before revision ${floor}`);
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
      const series = (await selectSeries(this.#disk, undefined)).at(-1);
      if (series === undefined) continue;
      this.#hasCaughtUp = (await lastChangeOf(this.#disk, series, this.#excuseOf(series))) > this.healedRevision;
    }
  }

  /** A power failure can keep a file's new size, but not all of the sectors that were unsynced. */
  #losePower(): void {
    const before = this.#disk.contents();
    this.#disk.crash(this.random, drawAtomicBytes(this.random));
    this.context.trace.addFault('the host of the recorder loses power');
    for (const [name, bytes] of this.#disk.contents()) {
      if (before.get(name)?.subarray(0, bytes.length).equals(bytes) === false && !this.#holed.has(name))
        this.#holed.set(name, bytes.length);
    }
  }

  /**
   * Returns the start of the one complaint that a power failure explains. A hole in the newest file
   * cannot be told from the corruption of synced changes, so it is reported, as documented.
   * Changes that were appended behind it are not excused.
   */
  #excuseOf({ changes }: Series): string | undefined {
    const name = changes.at(-1)?.name;
    if (name === undefined || !this.#holed.has(name)) return undefined;
    const isUnchanged = this.#disk.contents().get(name)?.length === this.#holed.get(name);
    return isUnchanged ? `${name} is corrupt at byte ` : undefined;
  }

  async #compare(series: number, revision: number): Promise<string[]> {
    const restored = await restoredKeys(this.#disk, series, revision);
    this.context.tally('restored revisions');
    const isTrue = restored === trueKeys(this.context.cluster.truth, revision);
    if (!isTrue) return [`series ${series} restores a wrong revision ${revision}`];
    const { state } = await openState(this.#disk, { series, revision });
    await state.close();
    return this.context.cluster.truth
      .recordsAt(revision, this.history.prefix)
      .filter(({ lease }) => lease !== 0n && state.leases.ttlOf(lease) !== this.#ttls.get(lease))
      .map(({ key }) => `series ${series} restores a wrong TTL for ${key} at revision ${revision}`);
  }

  async #compareRoles(series: number): Promise<string[]> {
    const { state } = await openState(this.#disk, { series, revision: this.#finalRevision! });
    await state.close();
    const missing = this.#roles.filter((name) => !state.access!.has(`authRoles/${name}`));
    return missing.map((name) => `series ${series} restores no role ${name}`);
  }
}

/** Returns the view of `disk` from one process. `onAccess` is called before each operation. */
export function recorderDisk(
  disk: MemoryDisk,
  simProcess: SimProcess,
  syncMs: () => number,
  onAccess?: (isSync: boolean) => void,
): SimDisk {
  const wait: Device['wait'] = (access) => {
    if (simProcess.alive) onAccess?.(access === 'sync');
    return simProcess.later(latencyShares[access] * syncMs(), () => {});
  };
  return new SimDisk(disk, { wait, isFull: () => false, failsSyncs: () => false });
}

/** Returns the revision of the last change, or 0. Ignores an error that starts with `excuse`. */
export async function lastChangeOf(disk: MemoryDisk, series: Series, excuse?: string): Promise<number> {
  let last = 0;
  try {
    await listChanges(disk, { series: [series], prefix: '' }, (changes) => {
      last = Math.max(last, changes.at(-1)?.revision ?? 0);
    });
  } catch (error) {
    if (excuse === undefined || !(error instanceof BackupError && error.message.startsWith(excuse))) throw error;
  }
  return last;
}

/** Describes the keys that a series restores, in the form of {@link trueKeys}. */
export async function restoredKeys(disk: MemoryDisk, series: number, revision: number): Promise<string> {
  const { state } = await openState(disk, { series, revision });
  const restored: string[] = [];
  for await (const versions of state.versions()) {
    for (const { key, main, record } of versions)
      restored.push(`${key} ${main} ${KeyValue.decode(record).value.toString('latin1')}`);
  }
  await state.close();
  return restored.sort().join();
}

export function trueKeys(truth: ReferenceHistory, revision: number): string {
  return truth
    .under('', revision)
    .map(([key, value]) => `${key} ${truth.at(key, revision)!.modRevision} ${value}`)
    .sort()
    .join();
}
