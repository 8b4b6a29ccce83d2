/** A backup under test, with its directory, cluster and recorder. */
import { type Disk, MemoryDisk, type Random } from '@quorate/base';
import { type ManualClock, settled } from '@quorate/base/testing';
import { KeyValue, LeaseRecord } from '@quorate/proto';
import { accessStateOf, isAuthEnabled } from '../continuous/access-state.ts';
import { changePayload, frameHeaderBytes, putOf } from '../continuous/change-format.ts';
import { FullBackup } from '../continuous/full-backup.ts';
import { record } from '../continuous/recorder.ts';
import type { RecorderEvent, RecorderOptions } from '../continuous/recorder-options.ts';
import { openState, type SelectedState, type StateSelector } from '../continuous/select-state.ts';
import { writeSnapshot } from '../continuous/write-snapshot.ts';
import { BackedUpCluster } from './backed-up-cluster.ts';
import { type KillableDisk, killableDisk } from './killable-disk.ts';

/** The initial state of a restored cluster. */
export interface Restored extends Omit<SelectedState, 'state'> {
  readonly revision: number;
  /** Sorted by key. */
  readonly kvs: readonly KeyValue[];
  /** The TTL in seconds that a lease restarts with, by lease ID. */
  readonly leases: ReadonlyMap<bigint, number>;
  readonly users: ReadonlyMap<string, string>;
  readonly isAuthEnabled: boolean;
}

export class TestBackup {
  readonly disk: MemoryDisk = new MemoryDisk();
  readonly cluster: BackedUpCluster = new BackedUpCluster();
  readonly clock: ManualClock = this.cluster.clock;
  readonly events: RecorderEvent[] = [];
  readonly #options: Partial<RecorderOptions>;
  #stop = new AbortController();
  #run: Promise<number> | undefined;
  #process: KillableDisk | undefined;

  constructor(options: Partial<RecorderOptions> = {}) {
    this.#options = options;
    this.clock.advance(1_000);
  }

  /** The events that start, continue or break a series. */
  get seriesEvents(): string[] {
    return this.events.flatMap((event) => {
      if (event.kind === 'broken') return [event.reason];
      return event.kind === 'begun' || event.kind === 'continued' ? [`${event.kind} ${event.revision}`] : [];
    });
  }

  start(): void {
    this.#stop = new AbortController();
    this.#process = killableDisk(this.disk);
    this.#run = record(this.#recorderOptions(false, this.#stop.signal));
    this.#run.catch(() => undefined);
  }

  /** Simulates a power failure, which may lose unsynced data. */
  crash(random: Random): void {
    this.#process!.kill();
    this.clock.forget();
    for (const stream of this.cluster.watches.streams) stream.onCancel();
    this.disk.crash(random);
  }

  async once(): Promise<number> {
    this.#process = killableDisk(this.disk);
    return this.#settle(record(this.#recorderOptions(true, new AbortController().signal)));
  }

  /** Rejects if the recorder has failed. */
  async stop(): Promise<number> {
    this.#stop.abort(new Error('stopped'));
    return this.#settle(this.#run!);
  }

  /** Exports the selected state, and reads the file back. */
  restored(selector?: StateSelector): Promise<Restored> {
    return restoredFrom(this.disk, selector);
  }

  /** Moves the clock only when the recorder is waiting for it. */
  async #settle(run: Promise<number>): Promise<number> {
    await Promise.race([run.catch(() => undefined), settled()]);
    return this.clock.settle(run);
  }

  #recorderOptions(isOnce: boolean, signal: AbortSignal): RecorderOptions {
    const { clock } = this;
    const cluster = this.cluster.connect();
    const { disk } = this.#process!;
    const onEvent = (event: RecorderEvent): void => void this.events.push(event);
    return { disk, clock, cluster, fullEveryMs: 3_600_000, keepMs: 0, isOnce, onEvent, signal, ...this.#options };
  }
}

/** Replaces the content of a file, or creates it. */
export async function writeFile(disk: Disk, name: string, bytes: Buffer): Promise<void> {
  const file = await ((await disk.exists(name)) ? disk.open(name, { write: true }) : disk.create(name));
  await file.truncate(0);
  await file.writeAndSync(0, [bytes]);
  await file.close();
}

/** Overwrites the frame that holds only this change. */
export async function replaceChange(disk: MemoryDisk, kv: KeyValue, instead: Buffer): Promise<void> {
  const written = changePayload([putOf(kv)]);
  const [name, bytes] = [...disk.contents()].find(([, content]) => content.includes(written))!;
  const file = await disk.open(name, { write: true });
  await file.write(bytes.indexOf(written) - frameHeaderBytes, instead);
}

/** Copies the directory, without the last `cutBytes` of the newest change file. */
export async function copyOf(disk: MemoryDisk, cutBytes = 0): Promise<MemoryDisk> {
  const copy = new MemoryDisk();
  const contents = disk.contents();
  const newest = [...contents.keys()]
    .filter((name) => name.endsWith('.changes'))
    .sort()
    .at(-1);
  for (const [name, bytes] of contents) {
    const file = await copy.create(name);
    await file.write(
      0,
      name === newest ? bytes.subarray(0, Math.max(headerBytes(bytes), bytes.length - cutBytes)) : bytes,
    );
  }
  return copy;
}

/** A file gets its name only after its header is written, so a copy always has that. */
function headerBytes(bytes: Buffer): number {
  return bytes.indexOf('\n\n') + 2;
}

export async function restoredFrom(disk: Disk, selector?: StateSelector): Promise<Restored> {
  const { state, ...selected } = await openState(disk, selector);
  const name = 'restored.db';
  const file = await disk.create(name);
  await writeSnapshot(state, file);
  await state.close();
  const full = await FullBackup.open(disk, name);
  const kvs: KeyValue[] = [];
  const leases = new Map<bigint, number>();
  const users = new Map<string, string>();
  for await (const versions of full.versions(Number.POSITIVE_INFINITY))
    kvs.push(...versions.map(({ record }) => KeyValue.decode(record)));
  for await (const rows of full.rows('lease')) {
    for (const { value } of rows) {
      const { id, ttl, remainingTTL } = LeaseRecord.decode(value);
      leases.set(id, remainingTTL || ttl);
    }
  }
  for await (const rows of full.rows('authUsers')) {
    for (const { key, value } of rows) users.set(key, value.toString());
  }
  const access = { users, isAuthEnabled: isAuthEnabled(await accessStateOf(full)) };
  const revision = await full.revision();
  await full.close();
  await disk.remove(name);
  return { ...selected, revision, kvs: kvs.sort((a, b) => Buffer.compare(a.key, b.key)), leases, ...access };
}
