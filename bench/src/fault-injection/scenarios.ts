/** The scenarios that `npm run fault-injection` repeats with new seeds. */

export interface Scenario {
  readonly name: string;
  /** The violations that this scenario can detect, as shown on the results page. */
  readonly detects: string;
  readonly command: readonly string[];
  /**
   * Returns the environment variables for a run of one or two minutes with this seed. A scenario
   * without settings runs only once.
   */
  readonly settings?: (seed: number) => Readonly<Record<string, number>>;
}

/** Returns the command that runs these files of one vitest project. */
function tests(project: string, ...files: readonly string[]): readonly string[] {
  return ['npx', 'vitest', 'run', '--project', project, ...files];
}

export const scenarios: readonly Scenario[] = [
  {
    name: 'mutation testing',
    detects: 'known classes of bugs that no test catches',
    command: ['npm', 'run', 'test:mutants'],
  },
  {
    name: 'Kubernetes storage tests',
    detects: 'tests that pass on etcd but fail on quorate',
    command: ['npm', 'run', 'test:soak', '--', 'test/soak/kubernetes.test.ts'],
  },
  {
    name: 'simulated clusters',
    detects: 'lost, duplicated or reordered writes; stale reads; replica divergence',
    command: tests('sim', ...['seeds-1', 'seeds-2', 'eager'].map((name) => `test/sim/${name}.test.ts`)),
    settings: (seed) => ({ SIM_FIRST: seed, SIM_SEEDS: 80, SIM_EAGER_SEEDS: 10 }),
  },
  {
    name: 'simulated membership changes, lagging members, full stores and bootstrap',
    detects: 'the same violations while members join, leave and lose their disks',
    command: tests(
      'sim',
      ...['churn', 'lagging', 'full-store', 'bootstrap', 'returning'].map((name) => `test/sim/${name}.test.ts`),
    ),
    settings: (seed) => ({
      SIM_FIRST: seed,
      SIM_CHURN_SEEDS: 30,
      SIM_LAGGING_SEEDS: 30,
      SIM_FULL_SEEDS: 15,
      SIM_FORMING_SEEDS: 20,
      SIM_RETURNING_SEEDS: 30,
    }),
  },
  {
    name: 'randomized Raft histories',
    detects: 'two leaders in one term; changes to committed entries',
    command: tests('unit', 'packages/raft/src/chaos.test.ts'),
    settings: (seed) => ({ QUORATE_RAFT_SEED: seed, QUORATE_RAFT_RUNS: 1_000 }),
  },
  {
    name: 'real clusters under faults, verified by two checkers',
    detects: 'linearizability violations; checker bugs',
    command: tests('crash', 'test/crash/linearizability.test.ts'),
    settings: () => ({ QUORATE_JUDGED_MS: 60_000 }),
  },
  {
    name: 'processes killed under load',
    detects: 'lost writes; reused revisions; replica divergence',
    command: tests('crash', 'test/crash/kill-cluster.test.ts', 'test/crash/users.test.ts'),
    settings: () => ({ QUORATE_KILLS: 40, QUORATE_USERS_CHAOS_MS: 20_000 }),
  },
  {
    name: 'processes killed at every crash point',
    detects: 'unrecoverable on-disk state',
    command: tests('crash', 'test/crash/crash-points.test.ts', 'test/crash/crash-points-cluster.test.ts'),
    settings: (seed) => ({ QUORATE_CRASH_SEED: seed }),
  },
  {
    name: 'members replaced under load',
    detects: 'quorum loss; writes lost with a removed member',
    command: tests('crash', 'test/crash/membership.test.ts'),
    settings: (seed) => ({ QUORATE_MEMBER_SEED: seed }),
  },
  {
    name: 'watches and leases while members are killed',
    detects: 'missing, duplicated or reordered events; early or late lease expiry',
    command: tests('chaos', 'test/crash/watch-chaos.test.ts', 'test/crash/lease-chaos.test.ts'),
    settings: () => ({}),
  },
  {
    name: 'disk faults and power failures',
    detects: 'writes acknowledged before they are durable',
    command: tests('crash', 'test/crash/disk-faults.test.ts'),
    settings: (seed) => ({ QUORATE_POWER_SEED: seed, QUORATE_POWER_FAILURES: 30 }),
  },
  {
    name: 'differential tests against etcd',
    detects: 'undocumented differences in responses',
    command: tests('differential', 'test/differential/sequences.test.ts', 'test/differential/users.test.ts'),
    settings: (seed) => ({ QUORATE_DIFF_SEED: seed, QUORATE_DIFF_RUNS: 1_000 }),
  },
  {
    name: 'standby groups under faults',
    detects: 'two instances active at the same time',
    command: tests('e2e', 'test/e2e/standby-faults.test.ts'),
    settings: () => ({ QUORATE_STANDBY_ROUNDS: 9 }),
  },
];
