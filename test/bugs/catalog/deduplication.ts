/** Bugs in exactly-once writes. They were written together with the workload that finds them. */
import type { Bug } from '../bug.ts';

const deduplicator = 'packages/apply/src/deduplicator.ts';
const sessions = 'packages/apply/src/write-sessions.ts';
const dissertation = 'Raft dissertation, section 6.3';

export const deduplication: readonly Bug[] = [
  {
    id: 'reused-slot-not-stored',
    violates: 'safety',
    like: dissertation,
    fault: 'Only the first write of a slot is stored, so a member applies a retry again after a restart or snapshot.',
    file: sessions,
    from: '      slot.outcome = undefined;\n      slot.isDirty = false;',
    to: '      slot.outcome = undefined;',
  },
  {
    id: 'evicted-session-applies',
    violates: 'safety',
    like: dissertation,
    fault: 'A write whose session was evicted is applied as if it were new.',
    file: deduplicator,
    from: '    if (session === undefined || id.slot',
    to: '    if (session === undefined) return this.#inner.apply(request, true);\n    if (id.slot',
  },
  {
    id: 'delayed-original-applies',
    violates: 'safety',
    like: 'RFC 8881, section 2.10.6.1',
    fault: 'A delayed attempt that arrives after the next write of its slot is applied again.',
    file: deduplicator,
    from: 'id.sequence > slot.sequence',
    to: 'id.sequence !== slot.sequence',
  },
  {
    id: 'dropped-result-replayed',
    violates: 'safety',
    like: 'RFC 8881, section 2.10.6.1.3',
    fault: 'A retry whose result was not kept gets an empty response instead of an unknown outcome.',
    file: deduplicator,
    from: 'slot.isDropped || slot.op !== op',
    to: 'slot.op !== op',
  },
  {
    id: 'expired-retry-gets-new-id',
    violates: 'safety',
    like: dissertation,
    fault: 'The client sends a write of unknown outcome again under a new ID once its session is gone.',
    file: 'packages/client/src/calls/retriable-write.ts',
    from: 'this.unknownOutcome !== undefined && !isAlways',
    to: "this.unknownOutcome !== undefined && !isAlways && code !== 'requestIdExpired'",
  },
];
