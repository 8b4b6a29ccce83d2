/** Detects a wipe that keeps the cluster ID, by comparing store identities. See docs/internals/watches.md. */
import type { StoreIdentity } from '@quorate/proto';

/** The store that a reader's revisions belong to, as described by the members that accepted its watches. */
export class KnownStore {
  #identity: StoreIdentity | undefined;
  #isReplaced = false;

  /** False on etcd, and before the first watch is accepted. */
  get hasIdentity(): boolean {
    return this.#identity !== undefined;
  }

  /** True once an identity has contradicted the known one. Never becomes false again. */
  get isReplaced(): boolean {
    return this.#isReplaced;
  }

  /** Takes the identity in a create response. A missing one proves nothing, and a lagging member's is not kept. */
  observe(identity: StoreIdentity | undefined): void {
    if (identity === undefined) return;
    const known = this.#identity ?? identity;
    this.#isReplaced ||= contradicts(identity, known);
    this.#identity = identity.revision >= known.revision ? identity : known;
  }
}

/** Returns true only if no cluster can have had both identities, however far one of its members lags. */
function contradicts(now: StoreIdentity, known: StoreIdentity): boolean {
  // Removals are permanent. This reveals a wipe after all initial members were replaced.
  if (now.revision > known.revision && now.removedCount < known.removedCount) return true;
  // A member ID is bound to one data directory for the life of its cluster.
  return now.members.some(({ memberId, incarnation }) =>
    known.members.some((other) => other.memberId === memberId && other.incarnation !== incarnation),
  );
}
