/** Bugs in the client: duplicate writes, locks with two holders, and gaps in watches. */
import { faultsIn, type Mutant } from './mutant.ts';

const watchTest = 'packages/client/src/watches/watch.test.ts';
const leaseTest = 'packages/client/src/leases/lease.test.ts';
const ticketTest = 'packages/client/src/locks/lock-ticket.test.ts';
const mutexTest = 'packages/client/src/locks/mutex.test.ts';
const channelTest = 'packages/server/src/services/member-channel.test.ts';
const contractTest = 'packages/quorate/src/contract/calls.test.ts';

export const client: readonly Mutant[] = [
  ...faultsIn('packages/client/src/calls/call-retry.ts', 'packages/client/src/calls/call-retry.test.ts', [
    {
      id: 'unsafe-write-retry',
      fault: 'A write with an unknown outcome is retried and executes twice.',
      from: "return isUnsent || call.isRead || call.mode === 'always';",
      to: 'return isUnsent || call.mode !== undefined;',
    },
  ]),
  ...faultsIn('packages/client/src/watches/watch-state.ts', watchTest, [
    {
      id: 'reconnect-loses-events',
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
  ...faultsIn('packages/client/src/watches/watch-streams.ts', watchTest, [
    {
      id: 'watch-of-a-replaced-store',
      fault: 'A watch waits forever for revisions that a restored cluster has not reached.',
      from: 'else if (header.revision < newest.revision) this.#check.verify(watch, newest.revision);',
      to: '',
      test: 'packages/client/src/watches/store-check.test.ts',
    },
  ]),
  ...faultsIn('packages/client/src/leases/keep-alive.ts', leaseTest, [
    {
      id: 'ttl-measured-from-response',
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
  ...faultsIn('packages/client/src/locks/lock-predecessors.ts', mutexTest, [
    {
      id: 'lock-after-its-lease',
      fault: 'A lock is granted to a caller whose lease expired while it waited.',
      from: 'if (other === undefined && kvs[0]?.createRevision !== revision) throw withStack(new SessionExpiredError());',
      to: '',
    },
  ]),
  ...faultsIn('packages/client/src/locks/lock-queue.ts', mutexTest, [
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
  ...faultsIn('packages/server/src/services/lock-acquirer.ts', 'packages/server/src/services/lock-acquirer.test.ts', [
    {
      id: 'retried-lock-call-has-two-holders',
      fault: 'A retry returns a key without claiming it, so the cleanup of the canceled call deletes it.',
      from: '[isCurrent ? claim(key) : replace(found, value)]',
      to: 'isCurrent ? [] : [replace(found, value)]',
    },
    {
      id: 'late-lock-call-deletes-returned-key',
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
      fault: 'A canceled call that waited leaves its key, which blocks the queue for as long as its lease lives.',
      from: 'entry.found === undefined || !entry.isFirst',
      to: 'entry.found === undefined && entry.isFirst',
    },
  ]),
  ...faultsIn('packages/client/src/locks/lock-ticket.ts', ticketTest, [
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
  ...faultsIn('packages/client/src/locks/lock-lease.ts', ticketTest, [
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
  ...faultsIn('packages/client/src/locks/stray-keys.ts', mutexTest, [
    {
      id: 'sweep-deletes-held-lock',
      fault: 'The cleanup after a delayed request deletes the key of a lock that is held.',
      from: "this.#users.has(key.toString('latin1'))",
      to: 'false',
    },
    {
      id: 'delayed-sweep-deletes-adopted-key',
      fault: 'A delayed cleanup deletes a key with which its session has since acquired the lock.',
      from: 'return this.#unsettledDeletes > 0;',
      to: 'return false;',
    },
  ]),
  ...faultsIn('packages/client/src/locks/lock-waiters.ts', ticketTest, [
    {
      id: 'waiter-past-the-queue',
      fault: 'A waiter takes the lock as soon as it sees its own key.',
      from: 'this.#rejectIfDeleted(id, kv.modRevision);',
      to: 'this.#take(id)?.turn.resolve();',
    },
  ]),
  ...faultsIn('packages/client/src/calls/endpoint-pool.ts', 'packages/client/src/calls/endpoint-pool.test.ts', [
    {
      id: 'unresponsive-member-gets-calls',
      fault: 'Calls are still routed to an unresponsive member, and each one times out.',
      from: 'if (now - (slot.pendingSinceMs ?? now) > this.#options.dialTimeoutMs) this.unresponsive(slot);',
      to: '',
    },
  ]),
  ...faultsIn('packages/client/src/calls/calls.ts', channelTest, [
    {
      id: 'embedded-write-without-id',
      fault: 'The first attempt of an embedded write has no request ID, so its retry executes it again.',
      from: 'const id = call.takeId();\n    return',
      to: 'const id = call.takeId() && undefined;\n    return',
    },
    {
      id: 'write-overtakes-session',
      fault: 'A write without a request ID overtakes an earlier one that waits for its session.',
      from: "if (call.mode === 'never') return slot.session.isOpening(slot.channel);",
      to: "if (call.mode === 'never') return false;",
      test: contractTest,
    },
  ]),
];
