/** The steps of `npm run fault-injection`, in the order in which they run. */

/** The parameters of one run of a step's command. */
export interface Batch {
  readonly seed: number;
  /** In the unit of the step. */
  readonly size: number;
  /** Number of cores that the whole step may use. */
  readonly jobs: number;
}

export interface Step {
  /** Selects the step on the command line, and identifies it in the results file. */
  readonly id: string;
  readonly name: string;
  /** The faults or inputs that the step applies. */
  readonly injects: string;
  /** What must hold for the step to pass. */
  readonly checks: string;
  /** Whether the step measures the tests instead of the product. Its result is then a score, without a verdict. */
  readonly isScore?: true;
  /** What a size counts. A step without a unit accepts no size. */
  readonly unit?: string;
  /** The default size, which is also the maximum of one batch unless the step runs `once`. */
  readonly size: number;
  /** Batches that depend on timing are `serial`, and those that only use CPU time `parallel`. */
  readonly runs: 'once' | 'serial' | 'parallel';
  /** The counts to publish. Default: all. */
  readonly tallies?: readonly string[];
  /** Returns a shell command. */
  readonly command: (batch: Batch) => string;
}

export const steps: readonly Step[] = [
  {
    id: 'planted',
    name: 'planted bugs',
    injects: 'bugs that were known while the simulator was tuned, one at a time',
    checks: 'how many of them the simulator finds',
    isScore: true,
    unit: 'seconds of CPU time per bug',
    size: 60,
    runs: 'once',
    command: ({ seed, size, jobs }) => `npm run test:planted -- --cpu-seconds ${size} --seed ${seed} --jobs ${jobs}`,
  },
  {
    id: 'mutants',
    name: 'mutation testing',
    injects: 'selected bugs, each paired with the test that should find it',
    checks: 'how many of those tests fail',
    isScore: true,
    unit: 'maximum number of mutants, sampled at random',
    size: 1_000,
    runs: 'once',
    command: ({ seed, size, jobs }) => `npm run test:mutants -- --sample ${size} --seed ${seed} --jobs ${jobs}`,
  },
  {
    id: 'kubernetes',
    name: 'Kubernetes storage tests',
    injects: 'no faults',
    checks: "Kubernetes's own tests for etcd pass against `kvd`",
    size: 1,
    runs: 'once',
    command: () => 'npm run test:soak -- test/soak/kubernetes.test.ts',
  },
  {
    id: 'simulator',
    name: 'simulated clusters',
    injects: 'crashes, power failures, partitions, pauses and slow disks',
    checks: 'no write is lost or duplicated, no read is stale, members agree, and a healthy quorum makes progress',
    unit: 'seeds',
    size: 500,
    tallies: ['clusters', 'faults'],
    runs: 'parallel',
    command: ({ seed, size }) => `npm run sim -- --first ${seed} --seeds ${size} --keep-going`,
  },
  {
    id: 'raft',
    name: 'randomized Raft histories',
    injects: 'crashes, partitions, and lost, duplicated and reordered messages',
    checks: 'a term has at most one leader, and committed entries never change',
    unit: 'histories',
    size: 1_000,
    runs: 'parallel',
    command: ({ seed, size }) => tests(seed, size / 400, 'packages/raft/src/chaos'),
  },
  {
    id: 'linearizability',
    name: 'real clusters under faults',
    injects: 'kills, pauses, partitions and power failures',
    checks: 'two independent checkers find the history of calls linearizable',
    unit: 'seconds of faults',
    size: 60,
    runs: 'serial',
    command: ({ seed, size }) => tests(seed, size / 5, 'test/crash/linearizability'),
  },
  {
    id: 'kills',
    name: 'processes killed under load',
    injects: 'SIGKILL of one member or all of them',
    checks: 'acknowledged writes survive, revisions are never reused, and members agree',
    tallies: ['kills', 'acknowledged writes', 'write outage after the leader is killed'],
    unit: 'kills',
    size: 40,
    runs: 'serial',
    command: ({ seed, size }) => tests(seed, size / 30, 'test/crash/kill-cluster', 'test/crash/users'),
  },
  {
    id: 'crash-points',
    name: 'processes killed at every crash point',
    injects: 'a kill at each named step of writing to disk',
    checks: 'the member recovers from what is on disk',
    unit: 'rounds',
    size: 1,
    runs: 'serial',
    command: ({ seed }) => tests(seed, 1, 'test/crash/crash-points', 'test/crash/crash-points-cluster'),
  },
  {
    id: 'membership',
    name: 'members replaced under load',
    injects: 'membership changes and kills',
    checks: 'the quorum holds, and no write is lost',
    tallies: ['members removed'],
    unit: 'rounds',
    size: 1,
    runs: 'serial',
    command: ({ seed }) => tests(seed, 1, 'test/crash/membership'),
  },
  {
    id: 'chaos',
    name: 'watches and leases while members are killed',
    injects: 'kills and frequent compactions',
    checks: 'watches deliver the right events, and leases expire on time',
    tallies: ['leases', 'watch events'],
    unit: 'rounds',
    size: 1,
    runs: 'serial',
    command: ({ seed }) => tests(seed, 1, 'test/crash/watch-chaos', 'test/crash/lease-chaos'),
  },
  {
    id: 'disk',
    name: 'disk faults and power failures',
    injects: 'disks that fail, hang, fill up or lose unsynced writes',
    checks: 'no write is acknowledged before it is durable',
    tallies: ['power failures'],
    unit: 'power failures',
    size: 30,
    runs: 'serial',
    command: ({ seed, size }) => tests(seed, size / 3, 'test/crash/disk-faults'),
  },
  {
    id: 'differential',
    name: 'differential tests against etcd',
    injects: 'random sequences of requests, sent to both servers',
    checks: 'responses are equal, except for the documented differences',
    tallies: ['responses compared'],
    unit: 'sequences',
    size: 1_000,
    runs: 'serial',
    command: ({ seed, size }) => tests(seed, size / 1_000, 'test/differential/sequences', 'test/differential/users'),
  },
  {
    id: 'standby',
    name: 'standby groups under faults',
    injects: 'kills, pauses, partitions and clock jumps',
    checks: 'two instances are never active at the same time',
    unit: 'faults',
    size: 9,
    runs: 'serial',
    command: ({ seed, size }) => tests(seed, size / 9, 'test/e2e/standby/standby-faults'),
  },
];

/**
 * Returns the command that runs test files, named without `.test.ts`. `scale` is relative to the
 * default size of the first one. They run on the default Node.js, whose version the results record.
 */
function tests(seed: number, scale: number, ...names: readonly string[]): string {
  const settings = `QUORATE_NODES= QUORATE_SEED=${seed} QUORATE_SCALE=${scale}`;
  return `${settings} npx --no -- vitest run ${names.map((name) => `${name}.test.ts`).join(' ')}`;
}
