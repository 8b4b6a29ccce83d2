/** Faults of the client: writes that happen twice, locks that two hold, watches with gaps. */
import { faultsIn, type Mutant } from './mutant.ts';

const watchTest = 'packages/client/src/watch.test.ts';
const leaseTest = 'packages/client/src/lease.test.ts';
const mutexTest = 'packages/client/src/mutex.test.ts';

export const client: readonly Mutant[] = [
  ...faultsIn('packages/client/src/call-retry.ts', 'packages/client/src/call-retry.test.ts', [
    {
      id: 'write-repeated',
      fault: 'A write is made again whose outcome is unknown, and happens twice.',
      from: "return isUnsent || call.isRead || call.mode === 'always';",
      to: 'return isUnsent || call.mode !== undefined;',
    },
  ]),
  ...faultsIn('packages/client/src/watch-state.ts', watchTest, [
    {
      id: 'break-swallows-events',
      fault: 'A watch that began “now” begins anew after a break, without what happened meanwhile.',
      from: 'if (this.#nextRevision === 0) this.#nextRevision = known.revision + 1;',
      to: '',
    },
    {
      id: 'resumed-behind-the-header',
      fault: 'After a break a watch goes on behind the revision of the last answer, whose other events were to come.',
      from: 'this.#moveTo(this.#lastRevision + 1);',
      to: 'this.#moveTo(header.revision + 1);',
    },
    {
      id: 'half-a-revision-twice',
      fault: 'Fragments of a revision from before a break are joined with those after it.',
      from: `detach(): void {
    this.#partial = [];`,
      to: 'detach(): void {',
    },
  ]),
  ...faultsIn('packages/client/src/watch-streams.ts', watchTest, [
    {
      id: 'watch-of-a-replaced-store',
      fault: 'A watch waits for ever for revisions that a restored store does not reach.',
      from: 'else if (header.revision < newest.revision) this.#check.verify(watch, newest.revision);',
      to: '',
      test: 'packages/client/src/store-check.test.ts',
    },
  ]),
  ...faultsIn('packages/client/src/keep-alive.ts', leaseTest, [
    {
      id: 'lease-counted-from-the-answer',
      fault: 'A lease counts as alive for longer than its member counts, by the time that the answer took.',
      from: 'this.#extendTo(sentMs + ttlMs);',
      to: 'this.#extendTo(this.clock.nowMs() + ttlMs);',
    },
    {
      id: 'lease-survives-sleep',
      fault: 'A machine that slept believes in a lease that ended meanwhile.',
      from: ' && clock.wallMs() < this.#validUntilWallMs',
      to: '',
    },
  ]),
  ...faultsIn('packages/client/src/lock-queue.ts', mutexTest, [
    {
      id: 'lock-after-its-lease',
      fault: 'A lock is given to a caller whose lease ended while it waited.',
      from: 'if (kvs[0]?.createRevision !== revision) throw withStack(new SessionExpiredError());',
      to: '',
    },
    {
      id: 'lock-of-another-given-back',
      fault: 'A late unlock deletes the key under which its session holds the lock anew.',
      from: '{ compare: [isHeld(position)], success',
      to: '{ compare: [], success',
    },
    {
      id: 'lock-past-the-queue',
      fault: 'A caller that waits looks at the first key of the queue only, and passes all that are between.',
      from: 'isFirst: owner === undefined || owner.createRevision === revision,',
      to: 'isFirst: owner === undefined || owner.createRevision <= revision,',
    },
  ]),
  ...faultsIn('packages/client/src/endpoint-pool.ts', 'packages/client/src/endpoint-pool.test.ts', [
    {
      id: 'silent-member-gets-calls',
      fault: 'Calls go on to a member that has not answered for long, and each waits for its time-out.',
      from: 'if (now - (slot.pendingSinceMs ?? now) > this.#options.dialTimeoutMs) this.unresponsive(slot);',
      to: '',
    },
  ]),
];
