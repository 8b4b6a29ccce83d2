/**
 * A claim lets one process load a value while the others wait. It is a key under the lease of that
 * process, so it disappears when the process crashes.
 */
import { CompactedError, compare, op, Session, type ValueSpace } from '@quorate/client';
import { isLeaseNotFound, isRejection, isTransient, system } from '@quorate/client/internal';

type Condition = ReturnType<typeof compare.version>;

export interface Claim {
  readonly key: string;
  readonly revision: number;
  readonly session: Session;
  /**
   * Whether an attempt had an unknown outcome. It may still arrive after the release and recreate
   * the claim, so the holder must then orphan the session.
   */
  readonly wasRetried: boolean;
}

/** Seconds from the crash of a process until another one can take over its loads. */
const claimTtl = 10;
/** All claims of one client share a session. */
const sessions = new WeakMap<ValueSpace, Promise<Session>>();

/**
 * Acquires the claim if it is free and the condition holds. Otherwise waits until the current
 * holder releases it, and returns undefined.
 */
export async function takeClaim(
  db: ValueSpace,
  key: string,
  condition: Condition,
  timeoutMs: number,
): Promise<Claim | undefined> {
  const session = await sessionOf(db, timeoutMs);
  const id = system().randomUuid();
  const request = {
    compare: [condition, compare.version(key, '=', 0)],
    success: [op.put(key, id, { lease: session.lease })],
    failure: [op.get(key)],
  };
  const deadlineMs = db.clock.nowMs() + timeoutMs;
  let wasRetried = false;
  const sent = db.kv.txn(request, { timeoutMs }).catch((error) => {
    const leftMs = deadlineMs - db.clock.nowMs();
    if (isRejection(error) || leftMs <= 0) throw error;
    wasRetried = true;
    return db.kv.txn(request, { timeoutMs: leftMs, retry: 'always' });
  });
  const response = await sent.catch((error) => {
    const isLeaseLost = isLeaseNotFound(error);
    // After a timeout the claim may exist, and would block other processes while the session lives.
    if (isLeaseLost || wasRetried || isTransient(error)) session.orphan();
    if (!isLeaseLost) throw error;
  });
  if (response === undefined) return undefined;
  const { succeeded, header, responses } = response;
  if (succeeded) return { key, revision: header.revision, session, wasRetried };
  const present = responses[0]?.responseRange?.kvs[0];
  // An earlier attempt took effect, but its response was lost.
  if (present?.value.toString() === id) return { key, revision: present.createRevision, session, wasRetried };
  if (wasRetried) session.orphan();
  if (present !== undefined) await deleted(db, key, header.revision + 1);
  return undefined;
}

/** Returns a comparison that holds until the claim is revoked. */
export function isHeld({ key, revision }: Claim): Condition {
  return compare.createRevision(key, '=', revision);
}

/** Releases a claim. If that fails, its lease is left to expire. */
export async function releaseClaim({ kv }: ValueSpace, claim: Claim, timeoutMs: number): Promise<void> {
  try {
    await kv.txn({ compare: [isHeld(claim)], success: [op.delete(claim.key)] }, { timeoutMs, retry: 'always' });
  } catch {
    claim.session.orphan();
  }
}

async function sessionOf(db: ValueSpace, timeoutMs: number): Promise<Session> {
  for (;;) {
    const opening = sessions.get(db) ?? Session.open(db, { ttl: claimTtl, timeoutMs });
    sessions.set(db, opening);
    const session = await opening.catch(() => undefined);
    if (session !== undefined && !session.done.aborted) return session;
    if (sessions.get(db) === opening) sessions.delete(db);
    // Rethrows the error that `catch` swallowed above.
    if (session === undefined) return opening;
  }
}

/** Resolves when the key was deleted, or may have been. */
async function deleted(db: ValueSpace, key: string, startRevision: number): Promise<void> {
  try {
    for await (const { kind } of db.watch(key, { startRevision, noPut: true, requireLeader: true }))
      if (kind === 'events') return;
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;
  }
}
