import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import './packages/proto/scripts/generate.mjs';
import { LongestFirst } from './test/support/longest-first.ts';
import { otherNodes, processPool } from './test/support/process-pool.ts';
import { quickDirectory } from './test/support/quick-directory.ts';

// Unit tests read the sources of all packages through the `kvsource` condition: no build, no
// aliases. All other suites run what their global setup builds, the programs and the packages
// alike: Node loads these by itself, and they are faster than sources in which the runner has
// replaced every import.
//
// | group | projects | workers |
// |---|---|---|
// | 0 | unit tests, also on newer versions of Node.js | 2, or all cores but one |
// | 1 | what starts processes and mostly waits for them | 3 |
// | 2 | what holds a cluster to times, and at a lower priority what only computes | 3 |
// | 3 | scripts that give up after a minute, alone | 1 |
const fromSource = { conditions: ['kvsource'] };
const built = {
  globalSetup: 'test/build.ts',
  server: { deps: { external: [/\/packages\/[^/]+\/dist\//] } },
  testTimeout: 900_000,
  hookTimeout: 120_000,
  env: { TMPDIR: quickDirectory() },
};

// Node.js 20 reads the file that this names at each start, for 40 ms. Only a test that downloads
// packages needs it.
const { NODE_EXTRA_CA_CERTS: downloadCertificates } = process.env;
delete process.env['NODE_EXTRA_CA_CERTS'];

const processes = { ...built, sequence: { groupOrder: 1 }, maxWorkers: 3 };
const faults = 'test/e2e/faults.test.ts';
/** `test/e2e/install.test.ts` runs it, on the installed package. */
const neighbours = 'test/e2e/neighbours.test.ts';
const last = { ...built, sequence: { groupOrder: 2 }, maxWorkers: 3 };
const polite = processPool('polite', { program: process.execPath, nice: 15 });
// Newer versions of Node.js simulate the same histories in four fifths of the time.
const simulator = processPool('simulator', { program: otherNodes()[0]?.program ?? process.execPath, nice: 15 });

const unit = {
  sequence: { groupOrder: 0 },
  // Properties that take a second here take ten where everybody builds.
  testTimeout: 60_000,
  hookTimeout: 60_000,
};

/** A simulation refuses real timers, also those that another file left behind. */
const aloneInTheirProcess = ['packages/sim/src/**/*.test.ts'];

const units = {
  ...unit,
  name: 'unit',
  // Files share what they import: to load it anew for each takes as long as the tests.
  isolate: false,
  include: ['packages/*/src/**/*.test.ts'],
  exclude: aloneInTheirProcess,
};

/**
 * Tests of what another version of Node.js can break: sockets, HTTP, TLS, files, processes, native
 * modules. For everything else one version is enough.
 */
const atNode = [
  'packages/{quorate,rpc,runtime}/src/**/*.test.ts',
  'packages/backend/src/lmdb/lmdb-backend.test.ts',
  'packages/backup/src/restore/offline-files.test.ts',
  'packages/client/src/{bad-answers,grpc-proxy,transport}.test.ts',
  'packages/kvctl/src/process.test.ts',
  'packages/kvd/src/config.test.ts',
  'packages/server/src/peers/*.test.ts',
];

export default defineConfig({
  test: {
    pool: 'forks',
    // Properties and simulations make much that dies young.
    execArgv: ['--max-semi-space-size=32'],
    // On two cores the default is one worker, and the other core would watch.
    maxWorkers: Math.max(2, availableParallelism() - 1),
    reporters: ['default', './scripts/summary-reporter.mjs'],
    setupFiles: 'test/support/byte-equality.ts',
    sequence: { sequencer: LongestFirst },
    projects: [
      { extends: true, resolve: fromSource, ssr: { resolve: fromSource }, test: units },
      {
        extends: true,
        resolve: fromSource,
        ssr: { resolve: fromSource },
        test: {
          ...unit,
          name: 'unit-alone',
          include: [...aloneInTheirProcess, 'bench/src/**/*.test.ts', 'test/*.test.ts', 'test/wire/**/*.test.ts'],
        },
      },
      ...otherNodes().map(({ line, program }) => ({
        extends: true as const,
        resolve: fromSource,
        ssr: { resolve: fromSource },
        test: {
          ...units,
          name: `node-${line}`,
          pool: processPool(`node-${line}`, { program }),
          include: atNode,
          env: { QUORATE_CONFORMANCE_SCALE: '0.2' },
        },
      })),
      {
        extends: true,
        test: {
          ...processes,
          name: 'e2e',
          env: { ...built.env, ...(downloadCertificates === undefined ? {} : { downloadCertificates }) },
          include: ['test/e2e/**/*.test.ts'],
          exclude: [faults, neighbours],
          testTimeout: 120_000,
        },
      },
      {
        extends: true,
        test: {
          ...processes,
          name: 'crash',
          include: ['test/crash/**/*.test.ts'],
          exclude: ['test/crash/*-chaos.test.ts'],
        },
      },
      { extends: true, test: { ...last, name: 'chaos', include: ['test/crash/*-chaos.test.ts'] } },
      {
        extends: true,
        // One process goes on with the next file: the code it runs is compiled already.
        test: { ...last, name: 'sim', pool: simulator, isolate: false, include: ['test/sim/**/*.test.ts'] },
      },
      {
        extends: true,
        test: { ...last, name: 'differential', pool: polite, include: ['test/differential/**/*.test.ts'] },
      },
      { extends: true, test: { ...built, env: {}, name: 'faults', sequence: { groupOrder: 3 }, include: [faults] } },
    ],
  },
});
