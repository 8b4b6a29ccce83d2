/** Bugs in direct reads: one for each mark and check. They were written along with their workloads. */
import type { Bug } from '../bug.ts';

const publisher = 'packages/server/src/direct/table-publisher.ts';
const table = 'packages/server/src/direct/key-table.ts';
const reader = 'packages/server/src/direct/direct-reader.ts';
const tableTest = 'packages/server/src/direct/key-table.test.ts';
const readerTest = 'packages/quorate/src/replicas/attached-channel.test.ts';
const common = { violates: 'safety', needsLocalReads: true } as const;

export const directReads: readonly Bug[] = [
  {
    ...common,
    id: 'direct-read-misses-key',
    fault: 'A pending change of a key does not mark it.',
    file: publisher,
    from: 'changesKey(key: Buffer): void {',
    to: 'changesKey(key: Buffer): void { return;',
  },
  {
    ...common,
    id: 'direct-read-misses-range-delete',
    fault: 'A pending range delete marks nothing.',
    file: publisher,
    from: 'deletesRange(): void {',
    to: 'deletesRange(): void { return;',
  },
  {
    ...common,
    id: 'direct-read-misses-revocation',
    fault: 'A pending revocation does not mark the keys of its lease.',
    file: publisher,
    from: 'revokesLease(): void {',
    to: 'revokesLease(): void { return;',
  },
  {
    ...common,
    id: 'direct-read-misses-delete',
    fault: 'A deleted key keeps its slot.',
    file: publisher,
    from: 'else table.delete(table.hashOf(key));',
    to: '',
  },
  {
    ...common,
    id: 'direct-read-keeps-void-lease',
    fault: 'The published lease stays in place after the member has lost its own.',
    file: publisher,
    from: 'table.clearLease();',
    to: '',
  },
  {
    ...common,
    id: 'direct-read-outlives-table',
    fault: 'The published lease stays in place after the member has dropped its table.',
    file: table,
    from: 'this.clearLease();',
    to: '',
  },
  {
    ...common,
    id: 'direct-read-publishes-after-save',
    fault: 'The effects of entries are marked only once they have been written.',
    file: 'packages/server/src/consensus/raft-node.ts',
    from: 'this.#options.hooks.beforeSave();',
    to: 'if (this.#hasSaved || rawNode.lastIndex === this.#options.storage.lastIndex()) this.#options.hooks.beforeSave();',
  },
  {
    ...common,
    violates: 'liveness',
    id: 'direct-read-without-clock-offset',
    fault: "The lease is checked on the reader's clock, so that it looks expired or is bounded only by the wall clock.",
    file: reader,
    from: 'nowMs + this.#offsetMs',
    to: 'nowMs',
  },
  {
    ...common,
    id: 'direct-read-ignores-suspension',
    fault: 'A reader trusts the monotonic clock, which stops while its host is suspended.',
    file: reader,
    from: 'this.#offsetMs, this.#memberClock)',
    to: 'this.#offsetMs, { wallMs: () => state.sentWallMs })',
  },
  {
    ...common,
    id: 'direct-read-ignores-attribute',
    fault: 'A member keeps publishing its lease after it has lost the attribute that makes leaders wait for it.',
    file: 'packages/server/src/consensus/read-lease-holder.ts',
    from: ' && state.hasLocalReads(memberId) ? lease',
    to: ' ? lease',
  },
  {
    ...common,
    violates: 'liveness',
    id: 'direct-read-of-previous-member',
    fault: 'A reader keeps a table that its member has dropped.',
    file: reader,
    from: 'this.#table?.isDropped !== false',
    to: 'this.#table === undefined',
  },
  {
    ...common,
    test: readerTest,
    id: 'direct-read-overtakes-events',
    fault: 'A direct read does not wait for the watch events that are in transit.',
    file: reader,
    from: 'this.streams.size > 0 &&',
    to: 'false &&',
  },
  {
    ...common,
    test: readerTest,
    id: 'direct-read-ignores-next-owner',
    fault: "An attached process trusts a dead owner's table after another process has taken over.",
    file: reader,
    from: '!this.#options.isOwner && this.#mapped',
    to: 'false && this.#mapped',
  },
  {
    test: readerTest,
    id: 'direct-read-returns-colliding-key',
    fault: 'A reader returns the row of another key with the same hash.',
    file: reader,
    from: 'record[keyAt + i] !== key.charCodeAt(i)',
    to: 'false',
  },
  {
    test: tableTest,
    id: 'direct-read-sees-partial-update',
    fault: 'A reader sees a part of a transaction.',
    file: table,
    from: 'doubles[bucket / 2]! > state.update ||',
    to: '',
  },
  {
    test: tableTest,
    id: 'direct-read-misses-key-without-slot',
    fault: 'A key that has no slot in its full bucket counts as missing.',
    file: table,
    from: ' || keysWithoutSlot !== 0',
    to: '',
  },
];
