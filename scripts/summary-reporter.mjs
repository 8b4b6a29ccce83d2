/**
 * A vitest reporter that ends each run with the line `N passed, N failed, N skipped`. It lists
 * skipped and failed tests with their reasons just before, because CI often keeps only the tail of
 * a log. A file that fails to load and a failed hook each count as one failure. The summary is
 * printed at process exit, so that it is always last.
 */
export default class SummaryReporter {
  #text = '';

  constructor() {
    process.once('exit', () => process.stdout.write(this.#text));
  }

  /** Returns false if skipping this test fails the run. */
  maySkip(_test) {
    return true;
  }

  onTestRunEnd(modules, unhandledErrors, reason) {
    const tests = modules.flatMap((module) => [...module.children.allTests()]);
    // A failed hook skips its tests, and already counts as a failure.
    const isAllowed = (test) => this.maySkip(test) || isBroken(test.module);
    const skipped = tests.filter((test) => isSkipped(test) && isAllowed(test));
    const unexpected = tests.filter((test) => isSkipped(test) && !isAllowed(test));
    if (unexpected.length > 0) process.exitCode = 1;
    const failures = [...unhandledErrors.map(reasonOfFailure), ...modules.flatMap(failedIn)];
    // The run can fail or be interrupted without any failed test, for example if no tests match.
    const failed = Math.max(failures.length + unexpected.length, reason === 'passed' ? 0 : 1);
    const passed = tests.filter((test) => test.result().state === 'passed').length;
    this.#text = [
      listed('skipped', byReason(skipped)),
      listed('failed', [...failures, ...byReason(unexpected).map((line) => `unexpected skip: ${line}`)]),
      `\n${passed} passed, ${failed} failed, ${skipped.length} skipped\n`,
    ].join('');
  }
}

function listed(title, names) {
  return names.length === 0 ? '' : `\n${title}:\n${names.map((name) => `  ${name}`).join('\n')}\n`;
}

/** Returns one line per failed test, and per file or suite that has its own errors. */
function failedIn(module) {
  const { relativeModuleId: file, children } = module;
  const suites = [...children.allSuites()].map((suite) => [suite.fullName, suite.errors()]);
  const tests = [...children.allTests('failed')].map((test) => [test.fullName, test.result().errors]);
  return [['', module.errors()], ...suites, ...tests]
    .filter(([, errors]) => errors.length > 0)
    .map(([name, errors]) => `${[file, name].filter(Boolean).join(' > ')}: ${reasonOfFailure(errors[0])}`);
}

/** Returns the first line of an error message, truncated because it can include large values. */
function reasonOfFailure({ message }) {
  return String(message).trim().split('\n')[0].slice(0, 200);
}

/** Returns whether the file or one of its suites has its own errors, such as a load or hook failure. */
function isBroken(module) {
  return [module, ...module.children.allSuites()].some((part) => part.errors().length > 0);
}

/** Returns one line per reason for skipping, which names the first of its tests. */
function byReason(tests) {
  return [...new Set(tests.map(reasonOfSkip))].map((reason) => {
    const [first, ...others] = tests.filter((test) => reasonOfSkip(test) === reason);
    const more = others.length === 0 ? '' : `, and ${others.length} more`;
    return `${reason}: ${first.module.relativeModuleId} > ${first.fullName}${more}`;
  });
}

function isSkipped(test) {
  return !['passed', 'failed'].includes(test.result().state);
}

function reasonOfSkip(test) {
  const { needs } = test.meta();
  if (needs !== undefined) return `needs ${needs}`;
  return test.result().note ?? (isBroken(test.module) ? 'a hook failed' : 'no reason given');
}
