/** Assigns each test file to a vitest project, which says how it runs, and to one of the two suites. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../root.ts';
import { recordedSeconds } from './durations.ts';

export type Project = 'unit' | 'unit-alone' | 'sim-unit' | 'core' | 'e2e' | 'chaos' | 'differential' | 'sim' | 'faults';

/** `npm test` runs the quick suite, and `npm run test:full` the other one. */
export type Suite = 'quick' | 'full';

/** The end-to-end tests of the quick suite. They run on the default Node.js, the oldest in CI. */
export const coreTests: readonly string[] = [
  'test/crash/crash-points.test.ts',
  'test/e2e/backup/backup-restore.test.ts',
  'test/e2e/client/client-watch.test.ts',
  'test/e2e/cluster/cluster.test.ts',
  'test/e2e/embedded/embedded.test.ts',
  'test/e2e/operations/daemon.test.ts',
  'test/e2e/recipes/queue.test.ts',
  'test/e2e/security/tls.test.ts',
];

export const simulatorSample = 'test/sim/sample.test.ts';

/** Path prefixes of the unit tests that use sockets, HTTP, TLS, files, processes or native modules. */
export const nodeVersionTests: readonly string[] = [
  'packages/backend/src/lmdb/lmdb-backend.',
  'packages/backup/src/restore/staged-directory.',
  'packages/client/src/transport/bad-responses.',
  'packages/client/src/transport/grpc-proxy.',
  'packages/client/src/transport/transport.',
  'packages/kvctl/src/process.',
  'packages/kvd/src/config.',
  'packages/quorate/',
  'packages/rpc/',
  'packages/runtime/',
  'packages/server/src/peers/',
];

/** A unit test file that takes this long runs in the full suite. */
const slowSeconds = 5;

/** Returns the paths of all test files that have no vitest configuration of their own. */
export function testFiles(): string[] {
  const hasOwnConfig = /^test\/(?:soak\/|e2e\/recipes\/integrations\.)/;
  return ['packages', 'test', 'bench'].flatMap(testFilesUnder).filter((path) => !hasOwnConfig.test(path));
}

export function projectOf(path: string): Project {
  if (coreTests.includes(path)) return 'core';
  if (/^test\/crash\/.*-chaos\./.test(path)) return 'chaos';
  // The membership comparison waits for elections, which time out at the low priority of its folder.
  if (/^test\/(?:e2e\/|crash\/|differential\/membership\.)/.test(path)) return 'e2e';
  if (path.startsWith('test/differential/')) return 'differential';
  // The quick suite must not wait for a low-priority worker on a busy host.
  if (path === simulatorSample) return 'sim-unit';
  if (path.startsWith('test/sim/')) return 'sim';
  if (path.startsWith('test/faults/')) return 'faults';
  // `quorate/testing` replaces globals and must work on the oldest supported Node.js.
  if (path.startsWith('packages/sim/src/simulate/')) return 'unit-alone';
  if (path.startsWith('packages/sim/')) return 'sim-unit';
  return /^(?:packages|test\/adapters)\//.test(path) ? 'unit' : 'unit-alone';
}

export function suiteOf(path: string): Suite {
  const project = projectOf(path);
  if (project === 'core' || path === simulatorSample) return 'quick';
  if (!project.includes('unit')) return 'full';
  // This one matches source text, so it would interrupt every refactoring.
  if (path === 'test/bugs/catalog.test.ts') return 'full';
  return recordedSeconds(path) < slowSeconds ? 'quick' : 'full';
}

function testFilesUnder(directory: string): string[] {
  return readdirSync(join(root, directory), { withFileTypes: true }).flatMap((entry) => {
    const path = `${directory}/${entry.name}`;
    if (entry.isDirectory())
      return ['node_modules', 'dist', 'results'].includes(entry.name) ? [] : testFilesUnder(path);
    return /\.test\.tsx?$/.test(path) ? [path] : [];
  });
}
