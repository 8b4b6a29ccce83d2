/**
 * Publishes this member's name, client URLs and other attributes to the cluster after a start,
 * until they are applied here, the point at which etcd opens its client port. What the cluster
 * knows from an earlier start is not written again: then that point is reached when the member has
 * caught up.
 *
 * A member that is far behind refuses its own proposals at once. Between two tries it is left alone
 * to catch up. Attributes that older members do not know follow once these were replaced: until
 * then, this one has to serve without them.
 */
import { type Clock, Deferred, type Logger, noMember, sleep } from '@quorate/base';
import { InternalRaftRequest, KvError, MemberAttributesSet } from '@quorate/proto';
import { StatusError } from '@quorate/rpc';
import type { Leadership } from '../consensus/leadership.ts';
import { caughtUp, type ReadIndex } from '../consensus/read-index.ts';
import type { FeatureGate } from './feature-gate.ts';

export interface PublishOptions {
  readonly clock: Clock;
  readonly attributes: MemberAttributesSet;
  readonly leadership: Pick<Leadership, 'waitFor' | 'leader'>;
  readonly features: Pick<FeatureGate, 'propose' | 'isKnown'>;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  /** Whether the state here has the attributes. Throws KvError while there is none. */
  readonly isStored: (attributes: MemberAttributesSet) => boolean;
  /** How long to wait for a leader before a proposal says that there is none, in milliseconds. */
  readonly timeoutMs: number;
  readonly stopping: () => boolean;
  /** Calls the listener on every tick of the member. */
  readonly onTick: (listener: () => void) => void;
  readonly logger: Logger;
  /** Called after five seconds, and then every five, with what is missing. */
  readonly onWait?: ((missing: 'leader' | 'data') => void) | undefined;
}

/** Pause after a refusal, in milliseconds. */
const againMs = 100;
/** Time without an answer after which it is proposed once more, in milliseconds. */
const silentMs = 1_000;
/** How often to ask whether older members were replaced, in milliseconds. */
const upgradedMs = 5_000;

/** How long it may take before somebody is told. */
const noticeMs = 5_000;

/**
 * Resolves when the cluster knows the attributes, as far as all members can, or the member stops.
 */
export async function publish(options: PublishOptions): Promise<void> {
  const { clock, leadership, onWait } = options;
  const tell = (): void => {
    onWait?.(leadership.leader === noMember ? 'leader' : 'data');
    timer = clock.after(noticeMs, tell);
  };
  let timer = onWait && clock.after(noticeMs, tell);
  await proposeUntilKnown(options).finally(() => timer?.cancel());
}

async function proposeUntilKnown(options: PublishOptions): Promise<void> {
  const { clock, leadership, timeoutMs, stopping, logger } = options;
  let { attributes } = options;
  let said = '';
  for (;;) {
    await leadership.waitFor((leader) => leader !== noMember, timeoutMs);
    if (stopping() || (await isUnchanged(attributes, options))) return;
    const outcome = await firstAnswer(clock, () => outcomeOf(attributes, options));
    if (outcome === 'applied') return;
    const { message: reason } = outcome;
    if (outcome instanceof StatusError && attributes === options.attributes) {
      logger.info('deferring some member attributes until all members support them', { reason });
      attributes = knownToAll(options);
      publishWhenKnown(options);
      continue;
    }
    if (reason !== said) logger.warn('failed to publish member attributes to the cluster; retrying', { reason });
    said = reason;
    await sleep(clock, againMs);
  }
}

/** Whether the cluster knows the attributes, also by what is not applied here yet. */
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

/** A StatusError when members do not know all of them. */
async function outcomeOf(
  memberAttributesSet: MemberAttributesSet,
  { features }: PublishOptions,
): Promise<'applied' | KvError | StatusError> {
  try {
    const outcome = await features.propose(InternalRaftRequest.create({ memberAttributesSet }));
    return outcome instanceof KvError ? outcome : 'applied';
  } catch (error) {
    if (error instanceof KvError || error instanceof StatusError) return error;
    throw error;
  }
}

/** The attributes without those that members may not know. */
function knownToAll({ attributes, features }: PublishOptions): MemberAttributesSet {
  const known = Object.entries(attributes).filter(([name, value]) => {
    const memberAttributesSet = MemberAttributesSet.create({ [name]: value });
    return features.isKnown(InternalRaftRequest.create({ memberAttributesSet }));
  });
  return MemberAttributesSet.create(Object.fromEntries(known));
}

/** Publishes all attributes when the last member was upgraded that does not know them. */
function publishWhenKnown(options: PublishOptions): void {
  const { attributes, clock, onTick, logger } = options;
  let nextMs = clock.nowMs() + upgradedMs;
  onTick(() => {
    if (clock.nowMs() < nextMs) return;
    nextMs = Number.POSITIVE_INFINITY;
    void outcomeOf(attributes, options).then((outcome) => {
      if (outcome === 'applied') logger.info('published the deferred member attributes');
      else nextMs = clock.nowMs() + upgradedMs;
    });
  });
}

/**
 * A snapshot for this member may include the entry: then its proposer does not learn that it was
 * applied. Applying it twice changes nothing.
 */
async function firstAnswer<T>(clock: Clock, propose: () => Promise<T>): Promise<T> {
  const answers: Promise<T>[] = [];
  for (;;) {
    answers.push(propose());
    const silence = new Deferred<undefined>();
    const timer = clock.after(silentMs, () => silence.resolve(undefined));
    const answer = await Promise.race([...answers, silence.promise]);
    // It would keep the process of a member that was closed from ending.
    timer.cancel();
    if (answer !== undefined) return answer;
  }
}
