/** Faults of watches: events that are missing, doubled or late. */
import { faultsIn, type Mutant } from './mutant.ts';

const hubTest = 'packages/mvcc/src/watch/watch-hub.test.ts';
const serverTest = 'packages/server/src/services/watch-server.test.ts';

export const watches: readonly Mutant[] = [
  ...faultsIn('packages/mvcc/src/watch/watch-hub.ts', hubTest, [
    {
      id: 'first-event-missing',
      fault: 'A watch from the present revision on misses the change of that revision.',
      from: 'if (watcher.next > this.#revision) return;',
      to: 'if (watcher.next >= this.#revision) return;',
    },
    {
      id: 'event-lost-when-full',
      fault: 'The change that comes while a client does not read is never sent.',
      from: `watcher.pending.length = 0;
    watcher.next = revision;`,
      to: `watcher.pending.length = 0;
    watcher.next = revision + 1;`,
    },
    {
      id: 'silent-gap-after-compaction',
      fault: 'A watch that a compaction has overtaken goes on behind it, and says nothing of what is missing.',
      from: `watcher.stream.sink.compacted(watcher, compactRevision);
      watcher.stream.remove(watcher);`,
      to: 'watcher.next = compactRevision;',
    },
    {
      id: 'watch-from-the-compact-revision-refused',
      fault: 'A watch from the compact revision on is ended, although all it wants is there.',
      like: 'etcd 19179',
      from: 'if (watcher.next >= compactRevision) continue;',
      to: 'if (watcher.next > compactRevision) continue;',
    },
    {
      id: 'watch-of-the-future-goes-back',
      fault: 'A watch for a later revision is given earlier ones after a snapshot has taken the place of the store.',
      from: 'watcher.next = Math.max(watcher.next, delivered + 1);',
      to: 'watcher.next = delivered + 1;',
    },
    {
      id: 'events-in-a-snapshot-missing',
      fault: 'What a member learned by a snapshot is missing in its watches.',
      from: 'if (this.#revision > delivered) this.#markUnsynced(delivered);',
      to: '',
    },
    {
      id: 'events-before-the-start',
      fault: 'A watch is given changes from before the revision it asked for.',
      from: ' || watcher.next > change.modRevision',
      to: '',
    },
    {
      id: 'previous-value-is-the-new-one',
      fault: 'An event has the new value in the place of the former one.',
      from: 'this.#store?.recordAt(change.key, change.modRevision - 1)',
      to: 'this.#store?.recordAt(change.key, change.modRevision)',
    },
  ]),
  ...faultsIn('packages/mvcc/src/past-changes.ts', hubTest, [
    {
      id: 'revision-cut-off',
      fault: 'Of a transaction at the end of a slice of history a watch gets the first changes only.',
      from: `changes: changes.filter((change) => change.modRevision < modRevision),
    through: modRevision - 1,`,
      to: `changes,
    through: modRevision,`,
    },
  ]),
  ...faultsIn('packages/mvcc/src/watch/watch-stream.ts', hubTest, [
    {
      id: 'progress-ahead-of-events',
      fault: 'Progress is reported up to a revision whose events are still to come.',
      like: 'etcd 15220',
      from: 'if (this.unsyncedCount > 0 || this.revision < this.#currentFrom) return false;',
      to: 'if (this.revision < this.#currentFrom) return false;',
    },
    {
      id: 'watch-id-given-twice',
      fault: 'A watch gets an id that a client has chosen for another one of its stream.',
      from: 'while (this.#watchers.has(this.#nextId)) this.#nextId++;',
      to: '',
    },
  ]),
  ...faultsIn('packages/server/src/services/watch-server.ts', serverTest, [
    {
      id: 'last-part-promises-more',
      fault: 'The last part of a response in fragments says that more follow, and its client waits.',
      from: 'const fragment = i < pieces.length - 1;',
      to: 'const fragment = i < pieces.length;',
    },
    {
      id: 'idle-watch-ahead-of-events',
      fault: 'A watch that catches up is told that it is at the present revision.',
      from: 'if (isIdle && !blocked && watcher.isCurrent(revision))',
      to: 'if (isIdle && !blocked)',
    },
  ]),
];
