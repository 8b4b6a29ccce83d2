/** Faults of linearizable reads: answers that are older than what was acknowledged. */
import { faultsIn, type Mutant } from './mutant.ts';

const coreTest = 'packages/raft/src/raw-node.test.ts';
const confirmations = 'packages/raft/src/read-confirmations.test.ts';
const ownTest = 'packages/server/src/consensus/read-index.test.ts';

export const reads: readonly Mutant[] = [
  ...faultsIn('packages/raft/src/read-index.ts', coreTest, [
    {
      id: 'read-without-majority',
      fault: 'A leader answers reads without asking whether it still leads.',
      like: 'etcd 741',
      from: 'if (tracker.isSingleton && tracker.isVoter(raft.id)) {',
      to: 'if (tracker.isVoter(raft.id)) {',
    },
    {
      id: 'read-before-first-commit',
      fault: 'A new leader answers reads at a commit index that lies behind its predecessor’s.',
      like: 'etcd 7331',
      from: 'if (!raft.committedInTerm) {',
      to: 'if (raft.term < 0) {',
    },
    {
      id: 'commit-index-in-heartbeat',
      fault: 'A heartbeat has a follower commit what it does not hold.',
      from: 'const commit = Math.min(progress.match, raft.log.committed);',
      to: 'const commit = raft.log.committed;',
    },
  ]),
  ...faultsIn('packages/raft/src/read-confirmations.ts', confirmations, [
    {
      id: 'old-confirmation',
      fault: 'The late answer to an earlier heartbeat confirms a read that came after it.',
      like: 'etcd 20418',
      from: 'this.#acked.set(from, round);',
      to: 'this.#acked.set(from, this.#lastRound);',
    },
    {
      id: 'confirmation-of-another-term',
      fault: 'Reads are counted anew in each term, and confirmed by answers to those of the former one.',
      from: 'this.#acked.clear();',
      to: 'this.#lastRound = 0;',
    },
  ]),
  ...faultsIn('packages/server/src/consensus/read-index.ts', ownTest, [
    {
      id: 'read-joins-running-round',
      fault: 'A read is served by a confirmation that was asked for before it arrived.',
      from: 'if (this.#arriving.length === 0 || this.#rounds.length >= roundsMax) return;',
      to: `this.#rounds[0]?.reads.push(...this.#arriving.splice(0));
    if (this.#arriving.length === 0) return;`,
    },
    {
      id: 'read-before-apply',
      fault: 'A read runs before the entries are applied that it was confirmed for.',
      from: 'if (index <= this.#options.state.appliedIndex) {',
      to: 'if (index >= 0) {',
    },
    {
      id: 'reads-lost-with-leader',
      fault: 'Reads that were under way when the leader changed are never answered.',
      from: 'for (const round of this.#rounds) this.#arriving.push(...round.reads);',
      to: '',
    },
    {
      id: 'read-number-repeats',
      fault: 'After a restart reads have the numbers of earlier ones, whose answers may be on the way.',
      from: '(Math.floor(options.clock.wallMs()) * 4096) % Number.MAX_SAFE_INTEGER;',
      to: '0;',
    },
  ]),
  ...faultsIn('packages/server/src/services/kv-server.ts', 'test/sim/seeds-1.test.ts', [
    {
      id: 'every-read-serializable',
      fault: 'A linearizable read is answered by any member from what it has applied.',
      from: 'if (request.serializable) this.#range(',
      to: 'if (request.key.length > 0) this.#range(',
    },
  ]),
];
