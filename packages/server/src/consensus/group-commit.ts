/**
 * Writes Raft's appends to the WAL using group commit. Only one sync is in flight at a time, and
 * the appends that arrive during it form the next group, so no timer is needed. Responses that
 * depend on an append are delivered only after its sync completes.
 */
import { type CrashPoints, Deferred } from '@quorate/base';
import { type HardState, KvError, Message } from '@quorate/proto';
import type { MemoryStorage } from '@quorate/raft';
import type { Wal } from '@quorate/wal';

export interface GroupCommitOptions {
  readonly storage: MemoryStorage;
  readonly wal: Wal;
  readonly crash: CrashPoints;
  /** Called before each group is written. Throws if it would not be durable. */
  readonly checkStorage?: (() => void) | undefined;
  /** Durably installs an accepted snapshot. Later appends wait until it resolves. */
  readonly installSnapshot: (message: Message) => Promise<void>;
  /** Whether new groups must wait. The caller calls `save` again when that ends. */
  readonly isPaused?: () => boolean;
  /** Sends responses once their entries are durable. */
  readonly deliver: (responses: readonly Message[]) => void;
  /** Called after a group is durable and its responses have been delivered. */
  readonly saved: () => void;
  /** Called on any disk error or error in a completion callback. The member must stop. */
  readonly onFatal: (error: unknown) => void;
}

/** A pending WAL append, and whether its responses must wait for a sync. */
interface Append {
  readonly message: Message;
  readonly hardState: HardState | undefined;
  readonly mustSync: boolean;
  readonly durable?: Deferred<void>;
}

/**
 * Minimum number of entries for a group to be started early. A smaller group may be written
 * synchronously on this thread, which would delay all pending responses.
 */
const largeGroupMin = 16;

export class GroupCommit {
  readonly #options: GroupCommitOptions;
  /** Appends from the Raft core that are waiting for the next group. */
  #appends: Append[] = [];
  /** The most recently queued hard state, used to detect a change of term or vote. */
  #promised: HardState;
  /**
   * The latest hard state that was acknowledged without a sync because only its commit index
   * changed. It is written with the next group.
   */
  #unsynced: HardState | undefined;
  /** The last call of {@link syncHardState}, which later calls for the same state share. */
  #requested: { readonly hardState: HardState; readonly durable: Deferred<void> } | undefined;
  #saving = false;
  #stopped = false;
  #idle: { resolve(): void; reject(error: unknown): void } | undefined;

  constructor(options: GroupCommitOptions) {
    this.#options = options;
    this.#promised = options.storage.initialState().hardState;
  }

  /** Queues a storage append message for the next group. */
  take(message: Message): void {
    const hardState = hardStateOf(message);
    this.#appends.push({ message, hardState, mustSync: this.#mustSync(message, hardState) });
  }

  /** Queues the latest hard state, and resolves when it is durable. Rejects if it will not be written. */
  syncHardState(): Promise<void> {
    if (this.#requested?.hardState === this.#promised) return this.#requested.durable.promise;
    if (this.#stopped) return Promise.reject(new KvError('stopped'));
    this.#requested = { hardState: this.#promised, durable: new Deferred<void>() };
    this.#appends.push({ ...this.#requested, message: Message.create({}), mustSync: true });
    return this.#requested.durable.promise;
  }

  /** Starts writing the next group unless one is in flight. */
  save(): void {
    if (this.#saving || this.#stopped || this.#appends.length === 0) return;
    if (!this.#appends.some((append) => append.mustSync)) {
      this.#deliverUnsynced();
      return;
    }
    if (this.#options.isPaused?.() === true) return;
    this.#saving = true;
    const group = this.#appends;
    const unsynced = this.#unsynced;
    this.#appends = [];
    this.#unsynced = undefined;
    this.#saveGroup(group, unsynced).then(
      () => this.#saved(group, unsynced),
      (error) => {
        for (const { durable } of group) durable?.reject(error);
        this.#idle?.reject(error);
        this.#options.onFatal(error);
      },
    );
  }

  /** Stops all further writes and deliveries. */
  halt(): void {
    this.#stopped = true;
    for (const { durable } of this.#appends) durable?.reject(new KvError('stopped'));
  }

  /** Halts, and resolves when the group in flight is durable. Rejects if writing it fails. */
  async stop(): Promise<void> {
    this.halt();
    if (this.#saving) await new Promise<void>((resolve, reject) => (this.#idle = { resolve, reject }));
  }

  /**
   * Entries, snapshots and a new term or vote must be durable before any response is sent. A new
   * commit index alone need not be.
   */
  #mustSync(message: Message, hardState: HardState | undefined): boolean {
    const promised =
      hardState !== undefined && (hardState.term !== this.#promised.term || hardState.vote !== this.#promised.vote);
    if (hardState !== undefined) this.#promised = hardState;
    return promised || message.entries.length > 0 || message.snapshot !== undefined;
  }

  /**
   * Delivers responses without a sync. This is safe because all earlier appends are durable and
   * none of the queued ones needs to be.
   */
  #deliverUnsynced(): void {
    const appends = this.#appends;
    this.#appends = [];
    for (const { hardState } of appends) this.#unsynced = hardState ?? this.#unsynced;
    for (const { message } of appends) this.#options.deliver(message.responses);
  }

  async #saveGroup(group: readonly Append[], unsynced: HardState | undefined): Promise<void> {
    const { wal, crash, installSnapshot } = this.#options;
    crash.hit('raftBeforeSave');
    this.#options.checkStorage?.();
    if (unsynced !== undefined) wal.append(unsynced, []);
    for (const { message, hardState } of group) {
      if (message.snapshot !== undefined) await installSnapshot(message);
      wal.append(hardState, message.entries);
    }
    await wal.sync();
    crash.hit('raftAfterSave');
  }

  #saved(group: readonly Append[], unsynced: HardState | undefined): void {
    this.#saving = false;
    for (const { durable } of group) durable?.resolve();
    if (this.#stopped) {
      this.#idle?.resolve();
      return;
    }
    const { storage, crash, deliver, saved, onFatal } = this.#options;
    try {
      if (unsynced !== undefined) storage.setHardState(unsynced);
      // A snapshot has already replaced the log in storage, including the group's earlier entries.
      const snapshotAt = group.findLastIndex(({ message }) => message.snapshot !== undefined);
      for (const [i, { message, hardState }] of group.entries()) {
        if (i >= snapshotAt && message.entries.length > 0) storage.append(message.entries);
        if (hardState !== undefined) storage.setHardState(hardState);
      }
      this.#saveLargeGroup();
      crash.hit('raftBeforeSendFollower');
      for (const { message } of group) deliver(message.responses);
      crash.hit('raftBeforeAdvance');
      saved();
    } catch (error) {
      onFatal(error);
    }
  }

  /** Starts the next write early, so that disk I/O overlaps with applying the previous group. */
  #saveLargeGroup(): void {
    let entries = 0;
    for (const { message } of this.#appends) entries += message.entries.length;
    if (entries >= largeGroupMin) this.save();
  }
}

/** Returns the hard state in an append, or undefined if term, vote and commit are all unset. */
function hardStateOf(message: Message): HardState | undefined {
  if (message.term === 0 && message.vote === 0n && message.commit === 0) return undefined;
  return { term: message.term, vote: message.vote, commit: message.commit };
}
