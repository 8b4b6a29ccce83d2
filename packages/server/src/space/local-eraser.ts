/**
 * Takes the steps of an erasure on this member. The coordinator polls each step until it is done, so
 * nothing is persisted and no request waits long. See "Erasure" in docs/internals/compaction.md.
 */
import { sleep } from '@quorate/base';
import { readCompactionMarks } from '@quorate/mvcc';
import { PeerEraseResponse } from '@quorate/proto';
import type { Wal } from '@quorate/wal';
import { corruptStoreName, laterStoreName, listSetAside } from '../common/set-aside.ts';
import type { Consensus } from '../consensus/consensus.ts';
import type { EraseQuery } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';
import type { LiveState } from '../state/live-state.ts';
import type { StoreDefragmenter } from './store-defragmenter.ts';

export const erasurePollMs = 20;
/** How long an erasure waits for a member that applies nothing. */
export const erasureStallMs = 30_000;

const cannotReplaceStore =
  'Windows cannot replace an open store, so its files still have the data. New backups do not: ' +
  'take one, restore it into new data directories, and delete the old ones';

export interface LocalEraserOptions {
  readonly runtime: Pick<Runtime, 'backends' | 'clock' | 'disk' | 'logger'>;
  readonly consensus: Pick<Consensus, 'purgeLog'>;
  readonly live: LiveState;
  readonly wal: Pick<Wal, 'cut'>;
  readonly defragmenter: Pick<StoreDefragmenter, 'isRunning' | 'run'>;
}

/** A rewrite serves every erasure whose index and compaction this member had reached when it began. */
interface Rewrite {
  readonly index: number;
  readonly revision: number;
  outcome: Partial<PeerEraseResponse> | undefined;
}

export class LocalEraser {
  readonly #options: LocalEraserOptions;
  #rewrite: Rewrite | undefined;

  constructor(options: LocalEraserOptions) {
    this.#options = options;
  }

  /** Starts a step or reports its state. Never rejects. */
  async poll(query: EraseQuery): Promise<PeerEraseResponse> {
    return PeerEraseResponse.create(await this.#poll(query).catch(failureOf));
  }

  async #poll({ step, index, revision }: EraseQuery): Promise<Partial<PeerEraseResponse>> {
    const { defragmenter, live } = this.#options;
    if (step === 'check') return this.#check();
    if (live.stopping) return { error: 'it is stopping' };
    if (live.isReceivingSnapshot || !live.isServing) return {};
    if (live.appliedIndex < index) return { laggingAt: Math.max(live.appliedIndex, 1) };
    if (readCompactionMarks(live.state.backend).finished < revision) return {};
    if (step === 'compact') {
      await this.#commitRemovals(index);
      return { isDone: true };
    }
    const last = this.#rewrite;
    if (last !== undefined && last.outcome === undefined) return {};
    if (last?.outcome !== undefined && last.index >= index && last.revision >= revision) return last.outcome;
    // A copy that is already running may hold rows that the compaction has removed since.
    if (defragmenter.isRunning) return {};
    const rewrite: Rewrite = { index, revision, outcome: undefined };
    this.#rewrite = rewrite;
    void this.#rewriteFiles(index)
      .catch(failureOf)
      .then((outcome) => {
        rewrite.outcome = outcome;
      });
    return {};
  }

  /** Fails if the data directory has a former store, which only an operator may delete. */
  async #check(): Promise<Partial<PeerEraseResponse>> {
    const { runtime } = this.#options;
    const paths = await listSetAside(runtime);
    for (const name of [corruptStoreName, laterStoreName]) if (await runtime.backends.exists(name)) paths.push(name);
    if (paths.length === 0) return { isDone: true };
    return { error: `it has set-aside data; check and delete ${paths.join(', ')} in its data directory` };
  }

  #commitRemovals(index: number): Promise<unknown> {
    const { commits, sessions } = this.#options.live.state;
    sessions.eraseResults(index);
    return commits.commitDurably();
  }

  async #rewriteFiles(index: number): Promise<Partial<PeerEraseResponse>> {
    const { consensus, defragmenter, live, runtime, wal } = this.#options;
    const { clock, logger } = runtime;
    // A snapshot may have replaced the store since the previous step.
    await this.#commitRemovals(index);
    // The usual advice, an offline defragmentation, would leave the data in the WAL.
    if (runtime.backends.defragmentAdvice !== undefined) return { error: cannotReplaceStore };
    await defragmenter.run();
    await live.discardSavedIndex();
    const last = wal.cut();
    const untilMs = clock.nowMs() + erasureStallMs;
    while (live.appliedIndex < last || !(await consensus.purgeLog(index))) {
      if (live.stopping || clock.nowMs() > untilMs) return { error: 'it has not applied its log' };
      await sleep(clock, erasurePollMs);
    }
    logger.info('erased the history from all files', { index });
    return { isDone: true };
  }
}

function failureOf(error: unknown): Partial<PeerEraseResponse> {
  return { error: error instanceof Error ? error.message : String(error) };
}
