/**
 * The test projects, and their split into two suites. `--mode quick` (`npm test`) and `--mode full`
 * (`npm run test:full`) are complements. Without a mode, vitest runs both.
 *
 * Groups of projects run one after another:
 *
 * | group | projects | workers |
 * |---|---|---|
 * | 0 | unit tests, also on newer versions of Node.js, and a sample of simulator seeds | all cores but one, at least 3 |
 * | 1 | tests that start processes and spend most of their time waiting | 3 |
 * | 2 | tests that assert deadlines, alongside CPU-bound tests at a lower priority | 3 |
 * | 3 | fault scripts, which time out on a busy host | 1 |
 */
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { defineConfig } from 'vitest/config';
import './packages/proto/scripts/generate.mjs';
import { quickDirectory } from './test/support/quick-directory.ts';
import { LongestFirst } from './test/support/vitest/longest-first.ts';
import { otherNodes, processPool } from './test/support/vitest/process-pool.ts';

type Suite = 'quick' | 'full';

/**
 * The suite that runs each project's files, and the files that run in the other suite instead. A
 * project without an entry runs in the full suite.
 */
const suites: Readonly<Record<string, { readonly suite: Suite; readonly except: readonly string[] }>> = {
  unit: {
    suite: 'quick',
    except: ['packages/*/src/**/*fuzz.test.ts', 'packages/backup/src/continuous/continuity.test.ts'],
  },
  'unit-alone': { suite: 'quick', except: ['test/{legacy-history,mutants,suites,summary-reporter}.test.ts'] },
  'sim-unit': { suite: 'quick', except: ['packages/sim/src/workloads/**/*checks.test.ts'] },
  'sim-sample': { suite: 'quick', except: [] },
  sim: { suite: 'full', except: ['test/sim/crash-replay.test.ts'] },
  crash: { suite: 'full', except: ['test/crash/crash-points.test.ts'] },
  e2e: {
    suite: 'full',
    except: [
      'test/e2e/{backup/backup-restore,client/client-watch,cluster/cluster,operations/daemon,embedded/embedded,recipes/queue,security/tls}.test.ts',
    ],
  },
};

// Node.js 20 spends 40 ms loading this file at every startup. Only the test that downloads packages
// needs it.
const { NODE_EXTRA_CA_CERTS: downloadCertificates } = process.env;
delete process.env['NODE_EXTRA_CA_CERTS'];
const reportDirectory = process.env['QUORATE_TEST_REPORTS'];

/** Unit tests import the sources of other packages through this condition, so they need no build. */
const fromSource = { resolve: { conditions: ['kvsource'] }, ssr: { resolve: { conditions: ['kvsource'] } } };

/**
 * All other tests use the build output. Node.js loads it natively, which is faster than running
 * sources whose imports vitest has rewritten.
 */
const built = {
  globalSetup: 'test/build.ts',
  server: { deps: { external: [/\/packages\/[^/]+\/dist\//] } },
  testTimeout: 900_000,
  hookTimeout: 120_000,
  env: { TMPDIR: quickDirectory() },
};
const group1 = { ...built, sequence: { groupOrder: 1 }, maxWorkers: 3 };
const group2 = { ...built, sequence: { groupOrder: 2 }, maxWorkers: 3 };

/**
 * Newer versions of Node.js run the simulator 20% faster, and have a compile cache, which shortens
 * the startup of workers and servers.
 */
const fastNode = otherNodes()[0]?.program ?? process.execPath;
const compileCache = { NODE_COMPILE_CACHE: join(import.meta.dirname, 'node_modules', '.cache', 'compiled') };

/** Reusing a process for the next file keeps its JIT-compiled code. */
const simulator = {
  isolate: false,
  execArgv: ['--initial-old-space-size=512'],
  setupFiles: ['test/support/vitest/simulator-setup.ts'],
};

const simulatorSample = 'test/sim/sample.test.ts';
const faults = 'test/faults/faults.test.ts';
/** Run by `test/e2e/package/install.test.ts` against the installed package. */
const integrations = 'test/e2e/recipes/integrations.test.ts';
/** These share workers only with each other, because the simulator rejects leftover real timers. */
const simulatorUnitTests = 'packages/sim/src/**/*.test.ts';
/** `quorate/testing` replaces globals and must work on the oldest supported Node.js. */
const simulateTests = 'packages/sim/src/simulate/**/*.test.ts';

// Property tests can take ten times as long on a busy host.
const group0 = { sequence: { groupOrder: 0 }, testTimeout: 60_000, hookTimeout: 60_000 };

const unit = {
  ...group0,
  name: 'unit',
  // Reloading the imported modules for each file would take as long as the tests themselves.
  isolate: false,
  include: ['packages/*/src/**/*.test.ts', 'test/adapters/*.test.ts'],
  exclude: [simulatorUnitTests],
};

/**
 * Tests that depend on the Node.js version: sockets, HTTP, TLS, files, processes and native modules.
 * All other tests run on one version.
 */
const nodeVersionTests = [
  'packages/{quorate,rpc,runtime}/src/**/*.test.ts',
  'packages/backend/src/lmdb/lmdb-backend.test.ts',
  'packages/backup/src/restore/staged-directory.test.ts',
  'packages/client/src/transport/{bad-responses,grpc-proxy,transport}.test.ts',
  'packages/kvctl/src/process.test.ts',
  'packages/kvd/src/config.test.ts',
  'packages/server/src/peers/*.test.ts',
];

export default defineConfig(({ mode }) => ({
  test: {
    pool: 'forks',
    // Property tests and simulations allocate many short-lived objects.
    execArgv: ['--max-semi-space-size=32'],
    // Some unit tests wait for sockets and timers, so two cores need three workers to stay busy.
    maxWorkers: Math.max(3, availableParallelism() - 1),
    // Lets projects share transformed modules.
    experimental: { fsModuleCache: true },
    reporters: ['default', ...(reportDirectory === undefined ? [] : ['json']), './scripts/summary-reporter.mjs'],
    outputFile: reportDirectory === undefined ? {} : { json: join(reportDirectory, `${mode}.json`) },
    setupFiles: 'test/support/vitest/byte-equality.ts',
    sequence: { sequencer: LongestFirst },
    projects: projects(mode).flatMap((project) => {
      const files = filesInSuite(mode, project.test);
      return files.include.length === 0 ? [] : [{ ...project, extends: true, test: { ...project.test, ...files } }];
    }),
  },
}));

function projects(mode: string) {
  // The quick suite, the chaos tests and the fault scripts keep servers on the default Node.js.
  const serverNode = { program: mode === 'full' ? fastNode : process.execPath, env: compileCache };
  return [
    { ...fromSource, test: unit },
    {
      ...fromSource,
      test: {
        ...group0,
        name: 'unit-alone',
        include: [simulateTests, 'bench/src/**/*.test.ts', 'test/*.test.ts', 'test/wire/**/*.test.ts'],
      },
    },
    {
      ...fromSource,
      test: {
        ...group0,
        ...simulator,
        name: 'sim-unit',
        pool: processPool('sim-unit', { program: fastNode }),
        include: [simulatorUnitTests],
        exclude: [simulateTests],
      },
    },
    ...otherNodes().map(({ line, program }) => ({
      ...fromSource,
      test: {
        ...unit,
        name: `node-${line}`,
        pool: processPool(`node-${line}`, { program }),
        include: nodeVersionTests,
        env: { QUORATE_CONFORMANCE_SCALE: '0.2' },
      },
    })),
    {
      test: {
        // No test of this group asserts a deadline, so the sample can run at normal priority.
        ...group0,
        ...built,
        ...simulator,
        name: 'sim-sample',
        pool: processPool('sim-sample', { program: fastNode }),
        include: [simulatorSample],
      },
    },
    {
      test: {
        ...group1,
        name: 'e2e',
        pool: processPool('e2e', serverNode),
        env: { ...built.env, ...(downloadCertificates === undefined ? {} : { downloadCertificates }) },
        include: ['test/e2e/**/*.test.ts'],
        exclude: [integrations],
        testTimeout: 120_000,
      },
    },
    {
      test: {
        ...group1,
        name: 'crash',
        pool: processPool('crash', serverNode),
        include: ['test/crash/**/*.test.ts'],
        exclude: ['test/crash/*-chaos.test.ts'],
      },
    },
    { test: { ...group2, name: 'chaos', include: ['test/crash/*-chaos.test.ts'] } },
    {
      test: {
        // In the quick suite, the simulator uses the CPU time that end-to-end tests leave idle.
        ...(mode === 'quick' ? group1 : group2),
        ...simulator,
        name: 'sim',
        pool: processPool('simulator', { program: fastNode, nice: 15 }),
        include: ['test/sim/**/*.test.ts'],
        exclude: [simulatorSample],
      },
    },
    {
      test: {
        ...group2,
        name: 'differential',
        pool: processPool('differential', { ...serverNode, nice: 15 }),
        include: ['test/differential/**/*.test.ts'],
      },
    },
    { test: { ...built, env: {}, name: 'faults', sequence: { groupOrder: 3 }, include: [faults] } },
  ];
}

/** Narrows a project's file patterns to the suite that `mode` names, if it names one. */
function filesInSuite(
  mode: string,
  { name, include, exclude = [] }: { name: string; include: string[]; exclude?: string[] },
): { include: string[]; exclude?: string[] } {
  if (mode !== 'quick' && mode !== 'full') return { include };
  const { suite, except } = suites[name] ?? { suite: 'full', except: [] };
  return mode === suite ? { include, exclude: [...exclude, ...except] } : { include: [...except] };
}
