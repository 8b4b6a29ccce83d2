/**
 * Runs one test file against each mutant in turn, in a single process that caches compiled modules.
 * Mutations are applied at load time, so the files on disk are unchanged. run.ts starts this script
 * with the test and the mutant ids, and receives each verdict as an IPC message.
 */
import { join } from 'node:path';
import { createVitest, type TestRunResult } from 'vitest/node';
import { mutants } from './all.ts';
import { checkApplies, type Mutant, mutationPlugin } from './mutant.ts';

export interface Verdict {
  /** The mutant id. Undefined for the baseline run. */
  readonly id: string | undefined;
  /** Description of the failure. Undefined if all tests passed. */
  readonly failure: string | undefined;
}

const [, , test = '', ...ids] = process.argv;
const root = process.cwd();
let active: Mutant | undefined;
// This slow test detects a mutant in its first few runs or not at all.
if (test.includes('crash-replay')) process.env['QUORATE_SCALE'] ??= '0.2';

const fromSource = { conditions: ['kvsource'] };
const vitest = await createVitest(
  'test',
  {
    config: false,
    root,
    watch: false,
    bail: 1,
    maxWorkers: 1,
    pool: 'forks',
    reporters: [{}],
    include: ['packages/*/src/**/*.test.ts', 'test/**/*.test.ts'],
    setupFiles: 'test/support/vitest/byte-equality.ts',
    testTimeout: 600_000,
    hookTimeout: 600_000,
  },
  {
    logLevel: 'error',
    resolve: fromSource,
    ssr: { resolve: fromSource },
    plugins: [mutationPlugin(root, () => active)],
  },
);
const specifications = await vitest.globTestSpecifications([test]);
if (specifications.length === 0) throw new Error(`no test matches ${test}`);
for (const id of [undefined, ...ids]) {
  setActive(mutants.find((mutant) => mutant.id === id));
  const failure = failureOf(await vitest.runTestSpecifications(specifications));
  process.send?.({ id, failure } satisfies Verdict);
  if (id === undefined && failure !== undefined) break;
}
await vitest.close();
// Overrides the exit code that vitest set for the failed tests.
process.exit(0);

/** Activates a mutant and invalidates the cached modules of the previous and the new one. */
function setActive(next: Mutant | undefined): void {
  for (const mutant of [active, next]) if (mutant !== undefined) vitest.invalidateFile(join(root, mutant.file));
  // Validate the mutation now, because an error at load time would count as a detected mutant.
  if (next !== undefined) checkApplies(root, next);
  active = next;
}

function failureOf({ testModules, unhandledErrors }: TestRunResult): string | undefined {
  const tests = testModules.flatMap((module) => [...module.children.allTests('failed')]);
  if (tests[0] !== undefined) return tests[0].fullName;
  if (testModules.some((module) => !module.ok())) return 'the test file failed to load, or one of its hooks failed';
  return unhandledErrors.length > 0 ? String(unhandledErrors[0]) : undefined;
}
