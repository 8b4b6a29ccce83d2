/**
 * Applies committed entries to the state of a running member, and puts a received snapshot in its
 * place. Between the old state and the new one there is none.
 */
import type { ApplyLoop, AuthListener } from '@quorate/apply';
import type { Backend } from '@quorate/backend';
import { invariant, nextTurn } from '@quorate/base';
import { type IndexRestore, SavedIndex, WatchHub } from '@quorate/mvcc';
import { ConfState, type Entry, type Message } from '@quorate/proto';
import { Role } from '@quorate/raft';
import type { MemberConfig } from '../config.ts';
import { confChangeOf } from '../consensus/conf-change.ts';
import type { Consensus } from '../consensus/consensus.ts';
import { KeptLog } from '../consensus/kept-log.ts';
import { LogCompactor } from '../consensus/log-compactor.ts';
import { SnapshotSender } from '../consensus/snapshot-sender.ts';
import { SpilledLog } from '../consensus/spilled-log.ts';
import type { Runtime } from '../runtime.ts';
import { SnapshotPacing } from '../snapshots/snapshot-pacing.ts';
import { Snapshotter, storeName } from '../snapshots/snapshotter.ts';
import type { Booted } from '../start/bootstrap.ts';
import { removeIndexFile } from './index-file.ts';
import { IndexKeeper } from './index-keeper.ts';
import { SlowApplies } from './slow-applies.ts';
import { StateMachine } from './state-machine.ts';

export interface LiveStateOptions {
  readonly config: MemberConfig;
  readonly runtime: Runtime;
  readonly booted: Pick<Booted, 'identity' | 'wal'>;
  readonly consensus: Consensus;
  readonly authListener: AuthListener;
  /** Lets other work run between two slices of a whole state. */
  readonly pause: () => Promise<void>;
  /** The list of members changed, or what is known of one. */
  readonly membersChanged: () => void;
}

/** History that watchers are read in one turn. */
const watchSliceBytes = 512 * 1024;

export class LiveState {
  /** Watchers of the state; they outlive its replacement. */
  readonly watches: WatchHub;
  /** Sends and receives whole states. */
  readonly transfer: SnapshotPacing;
  readonly #options: LiveStateOptions;
  readonly #compactor: LogCompactor;
  readonly #spilled: SpilledLog;
  /** Log entries that members need which lag. */
  readonly #keptLog: KeptLog;
  readonly #snapshotter: Snapshotter;
  readonly #sender: SnapshotSender;
  readonly #slowApplies: SlowApplies;
  readonly #indexKeeper: IndexKeeper;
  #current: StateMachine | undefined;
  /** Of the last entry that was applied since this member started. */
  #appliedTerm = 0;

  constructor(options: LiveStateOptions) {
    const { config, runtime, booted, consensus, pause } = options;
    const { backends, checksum, clock, crash, logger, meter, onFatal, peers } = runtime;
    const { node, rawNode, storage } = consensus;
    const { wal, identity } = booted;
    const { clusterId } = identity;
    this.#options = options;
    const slice = { rowsMax: 2 * config.applySliceKeys, sizeBytes: watchSliceBytes };
    this.watches = new WatchHub({ clock, meter, slice, onFatal });
    this.#spilled = new SpilledLog({
      disk: runtime.disk,
      logger,
      pause: () => nextTurn(clock),
      onFailure: () => this.#compactor.spilledLost(),
    });
    this.#keptLog = new KeptLog({
      clock,
      logger,
      isLeader: () => rawNode.role === Role.leader,
      members: () => consensus.members(),
      matchOf: (id) => consensus.matchOf(id),
      firstIndex: () => storage.firstIndex(),
      lastIndex: () => storage.lastIndex(),
    });
    this.#compactor = new LogCompactor({
      config,
      crash,
      disk: runtime.disk,
      logger,
      wal,
      storage,
      onFatal,
      kept: this.#keptLog,
      spilled: this.#spilled,
    });
    const snapshotter = new Snapshotter({ backends, checksum, clock, clusterId, crash, logger, meter, onFatal, pause });
    this.#snapshotter = snapshotter;
    const { snapshotBytesPerSecond: bytesPerSecond } = config;
    const transfer = new SnapshotPacing({ clock, logger, meter, peers, snapshotter, wal, bytesPerSecond });
    this.transfer = transfer;
    this.#sender = new SnapshotSender({ clock, logger, node, rawNode, transfer, keptLog: this.#keptLog });
    const { incarnation } = identity;
    this.#indexKeeper = new IndexKeeper({ runtime, incarnation, versionsMin: config.indexFileVersionsMin, pause });
    this.#slowApplies = new SlowApplies({ clock, logger, meter, warningApplyMs: config.warningApplyMs });
  }

  /**
   * Undefined before {@link open}, while a received state takes its place, and after {@link close}.
   */
  get current(): StateMachine | undefined {
    return this.#current;
  }

  /** Opens the state on `backend`; `knownIndex` has its rows, or those up to some revision. */
  async open(backend: Backend, knownIndex?: IndexRestore | SavedIndex): Promise<void> {
    const { config, runtime, booted, consensus, authListener, membersChanged } = this.#options;
    const { headers, proposals, rawNode } = consensus;
    const state = await StateMachine.open({
      config,
      runtime,
      memberId: booted.identity.memberId,
      backend,
      knownIndex,
      authListener,
      hooks: {
        resolve: (requestId, result, nowMs) => proposals.resolve(requestId, result, nowMs),
        headerPrefix: () => headers.prefix(),
        applyConfChange: (entry) =>
          rawNode.applyConfChange(confChangeOf(entry), entry.index) ?? this.#mustBeOpen().applyLoop.confState,
        membersChanged,
      },
    });
    await this.#indexKeeper.opened(state, knownIndex instanceof SavedIndex ? knownIndex : undefined);
    this.#current = state;
    this.watches.attach(state.store);
    // Users may have lost their passwords in entries that were not applied here one by one.
    authListener.loggedOut();
  }

  /**
   * Applies committed entries. False: one takes long, or the store is behind; call it again with
   * the same ones. Throws FatalError.
   */
  apply(entries: readonly Entry[]): boolean {
    this.#slowApplies.begin();
    const { applyLoop, commits } = this.#mustBeOpen();
    const isApplied = !commits.isBehind && this.#applyByTerm(applyLoop, entries);
    commits.touched(applyLoop.appliedIndex);
    if (!isApplied) return false;
    this.#slowApplies.end(entries);
    let bytes = 0;
    for (const entry of entries) bytes += entry.data.length;
    this.#compactor.applied(bytes);
    return true;
  }

  /** Between the entries of two terms it is known which proposals were lost with the first. */
  #applyByTerm(applyLoop: ApplyLoop, entries: readonly Entry[]): boolean {
    let rest = entries;
    if (applyLoop.isWithinEntry) rest = entries.filter(({ index }) => index > applyLoop.appliedIndex);
    while (rest.length > 0) {
      const { term } = rest[0]!;
      if (term !== this.#appliedTerm) this.#options.consensus.proposals.termBegins(term);
      this.#appliedTerm = term;
      const isOneTerm = rest.at(-1)!.term === term;
      const end = isOneTerm ? rest.length : rest.findIndex((entry) => entry.term !== term);
      if (!applyLoop.apply(isOneTerm ? rest : rest.slice(0, end))) return false;
      rest = rest.slice(end);
    }
    return true;
  }

  /** Work after {@link apply} that can wait until the callers have their answers. */
  afterApply(): void {
    const state = this.#mustBeOpen();
    this.#options.consensus.reads.onApplied(state.applyLoop.appliedIndex);
    this.#compactor.maybeCompact(state);
    this.#indexKeeper.look(state);
  }

  /** The member has applied what was committed before its start. */
  caughtUp(): void {
    this.#indexKeeper.caughtUp();
  }

  tick(): void {
    this.#keptLog.tick();
    this.#compactor.tick();
  }

  /** First index of the log that some member needs; 0 for none. */
  get firstNeeded(): number {
    return this.#keptLog.firstNeeded;
  }

  /** The leader says that some member needs the log from `index` on. */
  neededFrom(index: number): void {
    this.#keptLog.neededFrom(index);
  }

  /** Sends the state to the member that raft's message is for. */
  send(message: Message): void {
    void this.#sender.send(message, this.#mustBeOpen().backend);
  }

  /** Puts the state that `message` announced, and that was received, in the place of this one. */
  install(message: Message): Promise<void> {
    return this.#snapshotter.installing(() => this.#install(message));
  }

  /**
   * Steps 3 to 5 of the snapshotter's table. Reads and applies wait meanwhile; nothing is proposed
   * to the state.
   */
  async #install(message: Message): Promise<void> {
    const { runtime, booted, consensus, membersChanged, authListener } = this.#options;
    const { proposals, reads, storage } = consensus;
    const { wal } = booted;
    proposals.loseTrack();
    const metadata = message.snapshot?.metadata;
    invariant(metadata !== undefined && metadata.confState !== undefined, 'snapshot without metadata');
    const { index, term, confState } = metadata;
    // A compaction under way ends here: a mark of its own behind this one would take the log back.
    this.#compactor.restartsAt(index);
    wal.append(undefined, [], { index, term, confState: ConfState.encode(confState) });
    await wal.sync();
    runtime.crash.hit('snapshotAfterWalRecord');
    await this.#close();
    await removeIndexFile(runtime);
    const knownIndex = await this.#snapshotter.swap(index);
    await this.open(await runtime.backends.open(storeName), knownIndex);
    const applied = this.#mustBeOpen().applyLoop.appliedIndex;
    invariant(applied === index, 'the installed state stands elsewhere', { applied, index });
    storage.applySnapshot({ data: Buffer.alloc(0), metadata });
    runtime.crash.hit('snapshotBeforeRelease');
    await wal.release(index);
    membersChanged();
    // Users may have lost their rights in the entries that were passed over.
    authListener.narrowed();
    reads.onApplied(index);
  }

  /**
   * Ends transfers, makes durable what was applied, closes the state, and writes its index down for
   * the next start.
   */
  async close(): Promise<void> {
    await this.#snapshotter.stop();
    const state = this.#current;
    const place = state && this.#indexKeeper.placeOf(state);
    await this.#close();
    if (state !== undefined) await this.#indexKeeper.writeLast(state, place);
  }

  async #close(): Promise<void> {
    const state = this.#current;
    this.#current = undefined;
    this.#slowApplies.forget();
    this.#keptLog.clear();
    this.#spilled.clear();
    this.watches.detach();
    await this.#indexKeeper.stop();
    await state?.close();
  }

  #mustBeOpen(): StateMachine {
    const state = this.#current;
    invariant(state !== undefined, 'no state is open');
    return state;
  }
}
