/** The test files of `npm run test:crash`. The tests count their own faults with `countFault`. */

export interface Stage {
  readonly file: string;
  readonly title: string;
  /** What holds if all tests of the file pass. */
  readonly checks: string;
  /** Whether the seed determines the whole run. It cannot determine the timing of real processes. */
  readonly isDeterministic: boolean;
  /** Multiplies `QUORATE_SCALE`. Default: 1. */
  readonly scale?: number;
}

export const stages: readonly Stage[] = [
  {
    file: 'packages/wal/src/power-failure.test.ts',
    title: 'WAL, on a simulated disk that loses or tears unsynced writes',
    checks: 'recovery keeps every acknowledged entry and invents none, even if it is interrupted',
    isDeterministic: true,
  },
  {
    file: 'packages/wal/src/no-space-recovery.test.ts',
    title: 'WAL, on a simulated disk that runs out of space at each operation in turn',
    checks: 'writes resume when space returns, and no crash during or after the wait loses an acknowledged entry',
    isDeterministic: true,
  },
  {
    file: 'packages/mvcc/src/model.test.ts',
    title: 'MVCC store, in memory',
    checks: 'the store returns to its last commit, and matches a model at every revision',
    isDeterministic: true,
  },
  {
    file: 'packages/apply/src/crash.test.ts',
    title: 'Apply loop, in memory',
    checks: 'the data matches the consistent index, and replaying the log gives the same final state',
    isDeterministic: true,
  },
  {
    file: 'packages/backend/src/crash.test.ts',
    title: 'lmdb store, in a real process',
    checks: 'every completed commit survives, and no partial commit does',
    isDeterministic: false,
  },
  {
    file: 'packages/backend/src/no-space-recovery.test.ts',
    title: 'lmdb store, in a real process whose system calls fail with ENOSPC',
    checks: 'the commit is written again in full, and a failed write of the meta page is final',
    isDeterministic: false,
  },
  {
    file: 'test/crash/crash-points.test.ts',
    title: 'One real member, at a sample of the crash points, and again during recovery',
    checks: 'the member restarts with every acknowledged write, and accepts new ones',
    isDeterministic: false,
    scale: 1 / 3,
  },
  {
    file: 'test/crash/kill-cluster.test.ts',
    title: 'Three real members, under load',
    checks: "every acknowledged write keeps its revision, no revision is reused, and the members' hashes match",
    isDeterministic: false,
    scale: 0.3,
  },
];
