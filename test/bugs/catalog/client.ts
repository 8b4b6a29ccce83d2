/** Bugs in the client: duplicate writes, locks with two holders, and gaps in watches. */
import { type Bug, bugsIn } from '../bug.ts';

const watchTest = 'packages/client/src/watches/watch.test.ts';
const leaseTest = 'packages/client/src/leases/lease.test.ts';
const ticketTest = 'packages/client/src/locks/lock-ticket.test.ts';
const mutexTest = 'packages/client/src/locks/mutex.test.ts';
const channelTest = 'packages/server/src/services/member-channel.test.ts';
const contractTest = 'packages/quorate/src/contract/calls.test.ts';

export const client: readonly Bug[] = [
  ...bugsIn('packages/client/src/calls/call-retry.ts', 'packages/client/src/calls/call-retry.test.ts', [
    {
      id: 'unsafe-write-retry',
      violates: 'safety',
      like: 'etcd 14890',
      fault: 'A write with an unknown outcome is retried and executes twice.',
      from: "return isUnsent || call.isRead || call.mode === 'always';",
      to: 'return isUnsent || call.mode !== undefined;',
    },
  ]),
  ...bugsIn('packages/client/src/watches/watch-state.ts', watchTest, [
    {
      id: 'reconnect-loses-events',
      violates: 'safety',
      fault: 'A watch without a start revision loses the events that occur during a reconnect.',
      from: 'if (this.#nextRevision === 0) this.#nextRevision = known.revision + 1;',
      to: '',
    },
    {
      id: 'resumed-behind-the-header',
      fault: 'A watch resumes after the header revision of the last response and skips undelivered events.',
      from: 'this.#moveTo(this.#lastRevision + 1);',
      to: 'this.#moveTo(header.revision + 1);',
    },
    {
      id: 'half-a-revision-twice',
      fault: 'Fragments received before a reconnect are merged with those received after it.',
      from: `detach(): void {
    this.#partial = [];`,
      to: 'detach(): void {',
    },
  ]),
  ...bugsIn('packages/client/src/watches/watch-streams.ts', watchTest, [
    {
      id: 'watch-of-a-replaced-store',
      fault: 'A watch waits forever for revisions that a restored cluster has not reached.',
      from: 'else if (header.revision < newest.revision) this.#check.verify(watch, newest.revision);',
      to: '',
      test: 'packages/client/src/watches/store-check.test.ts',
    },
  ]),
  ...bugsIn('packages/client/src/leases/keep-alive.ts', leaseTest, [
    {
      id: 'ttl-measured-from-response',
      violates: 'safety',
      fault: 'The client measures the TTL from the response, so its lease deadline is later than the server’s.',
      from: 'this.#extendTo(sentMs + ttlMs);',
      to: 'this.#extendTo(this.clock.nowMs() + ttlMs);',
    },
    {
      id: 'lease-survives-sleep',
      fault: 'After a system suspend, the client treats an expired lease as valid.',
      from: ' && clock.wallMs() < this.#validUntilWallMs',
      to: '',
    },
  ]),
  ...bugsIn('packages/client/src/locks/lock-predecessors.ts', mutexTest, [
    {
      id: 'lock-after-its-lease',
      violates: 'safety',
      like: 'etcd 11456',
      fault: 'A lock is granted to a caller whose lease expired while it waited.',
      from: 'if (other === undefined && kvs[0]?.createRevision !== revision) throw withStack(new SessionExpiredError());',
      to: '',
    },
  ]),
  ...bugsIn('packages/client/src/locks/lock-queue.ts', mutexTest, [
    {
      id: 'late-unlock-releases-new-lock',
      fault: 'A late unlock deletes the key with which its session has reacquired the lock.',
      from: '{ compare: [isHeld(position)], success',
      to: '{ compare: [], success',
    },
    {
      id: 'lock-past-the-queue',
      fault: 'A waiter checks only the first key in the queue and overtakes the waiters ahead of it.',
      from: 'isFirst: owner === undefined || owner.createRevision === revision,',
      to: 'isFirst: owner === undefined || owner.createRevision <= revision,',
    },
  ]),
  ...bugsIn('packages/server/src/services/lock-acquirer.ts', 'packages/server/src/services/lock-acquirer.test.ts', [
    {
      id: 'retried-lock-call-has-two-holders',
      violates: 'safety',
      fault: 'A retry returns a key without claiming it, so the cleanup of the canceled call deletes it.',
      from: '[isCurrent ? claim(key) : replace(found, value)]',
      to: 'isCurrent ? [] : [replace(found, value)]',
    },
    {
      id: 'late-lock-call-deletes-returned-key',
      violates: 'safety',
      fault: 'A canceled call whose writes commit after those of its retry deletes the key that the retry returned.',
      from: 'if (entry.found === undefined || !entry.isFirst) await',
      to: 'await',
    },
    {
      id: 'lock-waiter-ignores-later-claim',
      fault: 'A waiter returns a key that another call has claimed since, and that call then deletes it.',
      from: 'if (kvs[0].modRevision === entry.header.revision) return header;',
      to: 'if (kvs[0].modRevision > 0) return header;',
    },
    {
      id: 'canceled-lock-call-keeps-its-key',
      violates: 'liveness',
      fault: 'A canceled call that waited leaves its key, which blocks the queue for as long as its lease lives.',
      from: 'entry.found === undefined || !entry.isFirst',
      to: 'entry.found === undefined && entry.isFirst',
    },
  ]),
  ...bugsIn('packages/client/src/locks/lock-ticket.ts', ticketTest, [
    {
      id: 'callers-share-a-lock-key',
      fault: 'Concurrent calls of one client use the same key, so the first release frees the lock for all.',
      from: 'queue.freeSlots.pop() ?? queue.slotCount++',
      to: '0 * queue.slotCount++',
    },
    {
      id: 'ticket-after-its-lease',
      fault: 'A waiter that was suspended runs although its lease may have expired.',
      from: 'if (!this.#lease.isAlive) throw new SessionExpiredError();',
      to: '',
    },
  ]),
  ...bugsIn('packages/client/src/locks/lock-lease.ts', ticketTest, [
    {
      id: 'tickets-share-a-revision',
      fault: 'Two keys of one lock are created in one revision, so both callers hold it with the same token.',
      from: 'this.#batcher.run(queueId, txn, { timeoutMs })',
      to: 'this.#batcher.run(String(key), txn, { timeoutMs })',
    },
    {
      id: 'delayed-put-keeps-lock',
      fault: 'A key that a delayed put creates blocks its lock for as long as the shared lease lives.',
      from: 'if (!isRejection(error)) this.#orphan(key);',
      to: 'if (!isRejection(error)) throw error;',
    },
    {
      id: 'failed-release-keeps-lock',
      fault: 'A lock whose release failed lives on with the shared lease.',
      from: `} catch {
      this.#orphan(key);`,
      to: '} catch {',
    },
    {
      id: 'broken-lock-unnoticed',
      fault: 'A holder whose key was deleted is never told.',
      from: 'void this.#checkKey(user, user.held);',
      to: 'continue;',
    },
  ]),
  ...bugsIn('packages/client/src/locks/key-turns.ts', mutexTest, [
    {
      id: 'callers-of-one-session-share-a-lock',
      violates: 'safety',
      fault: 'Two callers of one session hold a lock together.',
      from: 'new Semaphore(1)',
      to: 'new Semaphore(2)',
    },
  ]),
  ...bugsIn('packages/client/src/locks/held-keys.ts', 'packages/client/src/locks/held-keys.test.ts', [
    {
      id: 'lost-lock-key-goes-unnoticed',
      violates: 'safety',
      fault: 'A session keeps a lock whose key a restore has lost, while another session acquires it.',
      from: 'return !mayBeRecovered(seen, now);',
      to: 'return true;',
    },
  ]),
  ...bugsIn('packages/client/src/locks/held-position.ts', 'packages/client/src/locks/held-keys.test.ts', [
    {
      id: 'revived-predecessor-goes-unnoticed',
      fault: 'A holder keeps a lock that a restore has returned to the previous holder.',
      from: 'kv.createRevision < revision',
      to: 'false',
    },
  ]),
  ...bugsIn('packages/client/src/locks/stray-keys.ts', mutexTest, [
    {
      id: 'sweep-deletes-held-lock',
      fault: 'The cleanup after a delayed request deletes the key of a lock that is held.',
      from: 'this.#users.has(keyId(space, key))',
      to: 'false',
    },
    {
      id: 'delayed-sweep-deletes-adopted-key',
      fault: 'A delayed cleanup deletes a key with which its session has since acquired the lock.',
      from: 'return this.#unsettledDeletes > 0;',
      to: 'return false;',
    },
  ]),
  ...bugsIn('packages/client/src/locks/lock-waiters.ts', ticketTest, [
    {
      id: 'waiter-past-the-queue',
      fault: 'A waiter takes the lock as soon as it sees its own key.',
      from: 'this.#rejectIfDeleted(id, kv.modRevision);',
      to: 'this.#take(id)?.turn.resolve();',
    },
  ]),
  ...bugsIn('packages/client/src/calls/failover-pool.ts', 'packages/client/src/calls/endpoint-pool.test.ts', [
    {
      id: 'unresponsive-member-gets-calls',
      fault: 'Calls are still routed to an unresponsive member, and each one times out.',
      from: 'if (isSilent && (this.dialers.length > 1 || connection.hasCalledBy(sinceMs))) this.stalled(connection);',
      to: '',
    },
  ]),
  ...bugsIn('packages/client/src/calls/calls.ts', channelTest, [
    {
      id: 'embedded-write-without-id',
      fault: 'The first attempt of an embedded write has no request ID, so its retry executes it again.',
      from: 'const id = call.takeId();\n    return',
      to: 'const id = call.takeId() && undefined;\n    return',
    },
    {
      id: 'write-overtakes-session',
      fault: 'A write without a request ID overtakes an earlier one that waits for its session.',
      from: "if (call.mode === 'never') return dialer.session.isOpening(channel);",
      to: "if (call.mode === 'never') return false;",
      test: contractTest,
    },
  ]),
  {
    id: 'lock-waiter-misses-release',
    violates: 'liveness',
    fault: 'A waiter never acquires a lock that was released between its read and the start of its watch.',
    file: 'packages/client/src/locks/lock-predecessors.ts',
    from: 'return foundAt;',
    to: 'return (await space.kv.get(key, {}, call)).header;',
  },
  {
    id: 'watch-stays-on-isolated-member',
    violates: 'liveness',
    fault: 'A client never redials a connected balancer, so its watches stay on an isolated member.',
    file: 'packages/client/src/calls/failover-pool.ts',
    from: 'await this.#tryNewConnection(beganMs);',
    to: 'undefined;',
  },
  {
    id: 'resigning-leader-still-leads',
    violates: 'safety',
    fault: 'Until the response to `resign` arrives, `isLeader` is true for both the old and the new leader.',
    file: 'packages/client/src/locks/election.ts',
    from: 'this.#isLeaving = true;',
    to: '',
  },
  {
    id: 'followed-map-stuck-after-compaction',
    violates: 'liveness',
    like: 'commit f70e7446',
    fault: 'A followed map whose watch was compacted never reloads, and stays stale.',
    file: 'packages/client/src/space/range-follower.ts',
    from: `this.#compacted(error);
          continue;`,
    to: 'continue;',
  },
  {
    id: 'failure-branch-retried-as-read',
    violates: 'safety',
    like: 'etcd 14890',
    fault: 'A transaction that writes only in its failure branch is retried like a read, and is applied twice.',
    file: 'packages/client/src/calls/call-retry.ts',
    from: ' && txn.failure.every(isReadOnlyOp);',
    to: ';',
  },
  {
    id: 'watch-gets-canceled-watch-id',
    violates: 'safety',
    fault: 'If a watch is canceled before its create response, the next watch gets its id and its events.',
    file: 'packages/client/src/watches/create-requests.ts',
    from: 'pending.watch = undefined;',
    to: 'for (let count = this.#pending.length; count > 0; count--) { const other = this.#pending.shift()!; if (other !== pending) this.#pending.push(other); }',
  },
  {
    id: 'renewals-stop-after-reconnect',
    violates: 'liveness',
    fault: 'If the stream breaks during a renewal, the lease is never renewed again and expires on a healthy cluster.',
    file: 'packages/client/src/leases/keep-alive.ts',
    from: 'disconnected(): void {\n    this.#sentMs = undefined;',
    to: 'disconnected(): void {',
  },
  {
    id: 'abandoned-campaign-blocks-election',
    violates: 'liveness',
    fault: 'A campaign that times out leaves its key, which blocks later candidates for as long as its session lives.',
    file: 'packages/client/src/locks/election.ts',
    from: 'await this.#queue.withdraw().finally(turn.end);',
    to: 'turn.end();',
  },
  {
    id: 'write-retry-new-id-on-other-endpoint',
    violates: 'safety',
    fault:
      'A write with an unknown outcome keeps its request ID only on the same endpoint, so a retry on another endpoint applies it twice.',
    file: 'packages/client/src/calls/retriable-write.ts',
    from: '    if (this.unknownOutcome !== undefined) {\n      this.id = {',
    to: '    if (this.unknownOutcome !== undefined && session === this.session) {\n      this.id = {',
  },
  {
    id: 'watch-resume-skips-backlog',
    violates: 'safety',
    fault:
      'Every create response advances the resume revision to its header, so a watch that is interrupted while it catches up loses its backlog.',
    file: 'packages/client/src/watches/watch-state.ts',
    from: '    if (this.#nextRevision === 0) this.#nextRevision = known.revision + 1;',
    to: '    this.#moveTo(known.revision + 1);',
  },
  {
    id: 'lock-orphan-key-reused',
    violates: 'safety',
    fault:
      'A lease is not retired after a write with an unknown outcome, so a later lock reuses the orphaned key and the sweep deletes it while the lock is held.',
    file: 'packages/client/src/locks/lock-lease.ts',
    from: '    this.retire();\n    if (this.#orphans.push(key) === 1)',
    to: '    if (this.#orphans.push(key) === 1)',
  },
];
