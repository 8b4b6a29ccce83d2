/**
 * Publishes this member's name, client URLs and other attributes at startup, and waits until they
 * are applied locally. This is the point at which etcd opens its client port. Unchanged attributes
 * are not proposed again; the member then only waits until it has caught up. It also raises the
 * cluster's minimum version, if an earlier release has left that too low.
 *
 * A member that lags far behind rejects its own proposals immediately, so retries are delayed to
 * let it catch up. An earlier proposal can arrive late and overwrite the attributes, which are then
 * published again.
 */
import { type Clock, Deferred, type Logger, noMember, sleep } from '@quorate/base';
import { InternalRaftRequest, KvError, type MemberAttributesSet } from '@quorate/proto';
import { StatusError } from '@quorate/rpc';
import type { Leadership } from '../consensus/leadership.ts';
import { caughtUp, type ReadIndex } from '../consensus/read-index.ts';
import type { FeatureGate } from './feature-gate.ts';

export interface PublishOptions {
  readonly clock: Clock;
  readonly attributes: MemberAttributesSet;
  readonly leadership: Pick<Leadership, 'waitFor' | 'leader'>;
  readonly features: Pick<FeatureGate, 'propose' | 'requireBaselineVersion'>;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  /** Whether the local state has these attributes. Throws KvError while no state is open. */
  readonly isStored: (attributes: MemberAttributesSet) => boolean;
  /** How long to wait for a leader before proposing anyway, which reports the missing leader. */
  readonly timeoutMs: number;
  readonly stopping: () => boolean;
  /** Calls the listener on every tick of the member. */
  readonly onTick: (listener: () => void) => void;
  readonly logger: Logger;
  /** Called every 5 seconds with what the member is still waiting for. */
  readonly onWait?: ((missing: 'leader' | 'data') => void) | undefined;
  /** Receives an error of a later publication, such as a failed commit, for which no caller waits. */
  readonly onFatal: (error: unknown) => void;
}

/** A StatusError says that a member does not support one of the attributes. */
type Outcome = 'applied' | KvError | StatusError;

/** Delay before retrying a rejected proposal. */
const retryDelayMs = 100;
/** How long to wait for a result before proposing again. */
const resultTimeoutMs = 1_000;
/** How often to check whether the stored attributes are still this member's. */
const checkMs = 1_000;
/** Bounds the corrections, in case another process uses the same member ID. */
const correctionsMax = 10;
/** Interval between `onWait` calls. */
const noticeMs = 5_000;

/** Resolves once the attributes are published, or the member stops. */
export async function publish(options: PublishOptions): Promise<void> {
  const { clock, leadership, onWait } = options;
  const notify = (): void => {
    onWait?.(leadership.leader === noMember ? 'leader' : 'data');
    timer = clock.after(noticeMs, notify);
  };
  let timer = onWait && clock.after(noticeMs, notify);
  await proposeUntilKnown(options).finally(() => timer?.cancel());
  keepPublished(options);
}

async function proposeUntilKnown(options: PublishOptions): Promise<void> {
  const { attributes, clock, features, leadership, timeoutMs, stopping, logger } = options;
  let loggedReason = '';
  for (;;) {
    await leadership.waitFor((leader) => leader !== noMember, timeoutMs);
    if (stopping()) return;
    let outcome: Outcome = (await isUnchanged(attributes, options))
      ? 'applied'
      : await firstResult(clock, () => proposeAttributes(options));
    if (outcome === 'applied') outcome = await firstResult(clock, () => outcomeOf(features.requireBaselineVersion()));
    if (outcome === 'applied') return;
    const { message: reason } = outcome;
    if (reason !== loggedReason)
      logger.warn('failed to publish member attributes to the cluster; retrying', { reason });
    loggedReason = reason;
    await sleep(clock, retryDelayMs);
  }
}

/** Whether the stored attributes match, even after applying all committed entries. */
async function isUnchanged(attributes: MemberAttributesSet, { isStored, reads }: PublishOptions): Promise<boolean> {
  try {
    if (!isStored(attributes)) return false;
    await caughtUp(reads);
    return isStored(attributes);
  } catch (error) {
    if (error instanceof KvError) return false;
    throw error;
  }
}

function proposeAttributes({ attributes, features }: PublishOptions): Promise<Outcome> {
  return outcomeOf(features.propose(InternalRaftRequest.create({ memberAttributesSet: attributes })));
}

async function outcomeOf(proposal: Promise<unknown>): Promise<Outcome> {
  try {
    const result = await proposal;
    return result instanceof KvError ? result : 'applied';
  } catch (error) {
    if (error instanceof KvError || error instanceof StatusError) return error;
    throw error;
  }
}

/** Publishes the attributes whenever the stored ones differ. */
function keepPublished(options: PublishOptions): void {
  const { clock, onTick, logger } = options;
  let corrections = 0;
  let nextMs = clock.nowMs() + checkMs;
  onTick(() => {
    if (clock.nowMs() < nextMs) return;
    nextMs = clock.nowMs() + checkMs;
    if (corrections === correctionsMax || !isOutdated(options)) return;
    nextMs = Number.POSITIVE_INFINITY;
    const publishing = proposeAttributes(options).then((outcome) => {
      nextMs = clock.nowMs() + checkMs;
      if (outcome !== 'applied') return;
      corrections++;
      logger.info('updated the member attributes');
    });
    publishing.catch(options.onFatal);
  });
}

function isOutdated({ attributes, isStored, stopping }: PublishOptions): boolean {
  try {
    return !stopping() && !isStored(attributes);
  } catch (error) {
    if (error instanceof KvError) return false;
    throw error;
  }
}

/**
 * Repeats the proposal until any attempt returns a result. If the entry arrives as part of a
 * snapshot, the proposer never learns that it was applied. Applying it twice is harmless.
 */
async function firstResult<T>(clock: Clock, propose: () => Promise<T>): Promise<T> {
  const responses: Promise<T>[] = [];
  for (;;) {
    responses.push(propose());
    const timeout = new Deferred<undefined>();
    const timer = clock.after(resultTimeoutMs, () => timeout.resolve(undefined));
    const response = await Promise.race([...responses, timeout.promise]);
    // A pending timer would keep the process alive after the member is closed.
    timer.cancel();
    if (response !== undefined) return response;
  }
}
