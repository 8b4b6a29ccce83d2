/**
 * Runs tests against one mutation after another, in a single process that caches compiled modules.
 * Mutations are applied at load time, so the files on disk are unchanged. `TestProcess` starts this
 * script, sends it trials, and receives their verdicts.
 */
import { on } from 'node:events';
import { join } from 'node:path';
import { createVitest, type TestRunResult } from 'vitest/node';
import { limitsPlugin } from '../../sim/bundle.ts';
import { checkApplies, type Mutation, mutationPlugin } from '../bug.ts';

export interface Trial {
  /** A test file, or a folder of them. */
  readonly test: string;
  readonly mutation?: Mutation;
}

export interface Verdict {
  /** Description of the failure. Undefined if all tests passed. */
  readonly failure: string | undefined;
}

const trials = on(process, 'message') as AsyncIterable<[Trial]>;
process.on('disconnect', () => process.exit(0));
const root = process.cwd();
let active: Mutation | undefined;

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
    // The builds of earlier releases have test files with the same names.
    exclude: ['**/dist/**', '**/node_modules/**'],
    setupFiles: ['test/support/vitest/equality.ts', 'test/support/vitest/debug-asserts.ts'],
    testTimeout: 600_000,
    hookTimeout: 600_000,
  },
  {
    logLevel: 'error',
    resolve: fromSource,
    ssr: { resolve: fromSource },
    plugins: [mutationPlugin(root, () => active), await limitsPlugin(root)],
  },
);
for await (const [{ test, mutation }] of trials) {
  // This slow test detects a mutant in its first few runs or not at all.
  if (test.includes('crash-replay')) process.env['QUORATE_SCALE'] ??= '0.2';
  const specifications = await vitest.globTestSpecifications([test]);
  if (specifications.length === 0) throw new Error(`no test matches ${test}`);
  setActive(mutation);
  // The result would otherwise include the files and the errors of earlier trials.
  vitest.state.filesMap.clear();
  vitest.state.clearErrors();
  const result = await vitest.runTestSpecifications(specifications);
  process.send!({ failure: failureOf(result) } satisfies Verdict);
}

/** Activates a mutant and invalidates the cached modules of the previous and the new one. */
function setActive(next: Mutation | undefined): void {
  for (const mutant of [active, next]) if (mutant !== undefined) vitest.invalidateFile(join(root, mutant.file));
  // Validate the mutation now, because an error at load time would count as a detected mutant.
  if (next !== undefined) checkApplies(root, next);
  active = next;
}

function failureOf({ testModules, unhandledErrors }: TestRunResult): string | undefined {
  const tests = testModules.flatMap((module) => [...module.children.allTests('failed')]);
  if (tests[0] !== undefined) return tests[0].fullName;
  const broken = testModules.find((module) => !module.ok());
  if (broken !== undefined) {
    const [error] = [broken, ...broken.children.allSuites()].flatMap((suite) => suite.errors());
    return `the test file failed to load, or one of its hooks failed: ${error?.message}`;
  }
  return unhandledErrors.length > 0 ? String(unhandledErrors[0]) : undefined;
}
