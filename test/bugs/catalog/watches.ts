/** Bugs in watches: missing, duplicate or late events. */
import { type Bug, bugsIn } from '../bug.ts';

const hubTest = 'packages/mvcc/src/watch/watch-hub.test.ts';
const serverTest = 'packages/server/src/watches/watch-server.test.ts';

export const watches: readonly Bug[] = [
  ...bugsIn('packages/mvcc/src/watch/watch-hub.ts', hubTest, [
    {
      id: 'first-event-missing',
      fault: 'A watch that starts at the current revision misses the event at that revision.',
      from: 'if (watcher.next > this.#revision) return;',
      to: 'if (watcher.next >= this.#revision) return;',
    },
    {
      id: 'event-lost-when-full',
      fault: 'An event that occurs while the client is applying backpressure is never sent.',
      from: `watcher.pending.length = 0;
    watcher.next = revision;`,
      to: `watcher.pending.length = 0;
    watcher.next = revision + 1;`,
    },
    {
      id: 'silent-gap-after-compaction',
      fault: 'A watch overtaken by a compaction silently skips the compacted events.',
      from: `watcher.stream.sink.compacted(watcher, compactRevision);
      watcher.stream.remove(watcher);`,
      to: 'watcher.next = compactRevision;',
    },
    {
      id: 'watch-at-compact-revision-canceled',
      fault: 'A watch that starts at the compaction revision is canceled although its events are available.',
      like: 'etcd 19179',
      from: 'if (watcher.next >= compactRevision) continue;',
      to: 'if (watcher.next > compactRevision) continue;',
    },
    {
      id: 'future-watch-rewound',
      fault: 'A watch on a future revision receives earlier events after a snapshot is installed.',
      from: 'watcher.next = Math.max(watcher.next, delivered + 1);',
      to: 'watcher.next = delivered + 1;',
    },
    {
      id: 'events-in-a-snapshot-missing',
      fault: 'Watches miss the changes that a member received through a snapshot.',
      from: 'if (this.#revision > delivered) this.#markUnsynced(delivered);',
      to: '',
    },
    {
      id: 'events-before-the-start',
      fault: 'A watch receives events from before its start revision.',
      from: ' || watcher.next > change.modRevision',
      to: '',
    },
    {
      id: 'previous-value-is-the-new-one',
      fault: 'An event reports the new value as the previous value.',
      from: 'this.#store?.recordAt(change.key, change.modRevision - 1)',
      to: 'this.#store?.recordAt(change.key, change.modRevision)',
    },
  ]),
  ...bugsIn('packages/mvcc/src/past-changes.ts', hubTest, [
    {
      id: 'revision-cut-off',
      fault: 'A watch receives only the first events of a transaction at the end of a history batch.',
      from: `changes: changes.filter((change) => change.modRevision < modRevision),
    through: modRevision - 1,`,
      to: `changes,
    through: modRevision,`,
    },
  ]),
  ...bugsIn('packages/mvcc/src/watch/watch-stream.ts', hubTest, [
    {
      id: 'progress-ahead-of-events',
      violates: 'safety',
      fault: 'A progress notification reports a revision whose events have not been sent yet.',
      like: 'etcd 15220',
      from: 'if (this.unsyncedCount > 0 || this.revision < this.#currentFrom) return false;',
      to: 'if (this.revision < this.#currentFrom) return false;',
    },
    {
      id: 'watch-id-reused',
      fault: 'A watch is assigned an id that the client chose for another watch on the same stream.',
      from: 'while (this.#watchers.has(this.#nextId)) this.#nextId++;',
      to: '',
    },
  ]),
  ...bugsIn('packages/server/src/watches/watch-server.ts', serverTest, [
    {
      id: 'last-part-promises-more',
      fault: 'The last fragment of a response claims that more follow, so the client hangs.',
      from: 'const fragment = i < pieces.length - 1;',
      to: 'const fragment = i < pieces.length;',
    },
    {
      id: 'idle-watch-ahead-of-events',
      fault: 'An unsynced watch receives a progress notification for the current revision.',
      from: 'if (isIdle && !blocked && watcher.isCurrent(revision))',
      to: 'if (isIdle && !blocked)',
    },
  ]),
  {
    id: 'drained-stream-not-resumed',
    like: 'etcd 17529',
    violates: 'liveness',
    fault: 'After a full stream drains, its watchers get no events until another watcher has to catch up.',
    file: 'packages/mvcc/src/watch/watch-hub.ts',
    from: 'this.#resumeSome(stream);\n    this.#wake();',
    to: 'this.#resumeSome(stream);',
  },
  {
    id: 'lagging-watcher-skips-history',
    like: 'etcd 17529',
    violates: 'safety',
    fault: 'When two watchers catch up from different revisions, the older one skips the events in between.',
    file: 'packages/mvcc/src/watch/watch-hub.ts',
    from: 'if (watcher.next >= from && watcher.next <= through) watcher.next',
    to: 'if (watcher.next <= through) watcher.next',
  },
];
