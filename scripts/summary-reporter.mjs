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

  onTestRunEnd(modules, unhandledErrors, reason) {
    const count = { passed: 0, failed: unhandledErrors.length, skipped: 0 };
    for (const module of modules) {
      count.failed += brokenParts(module);
      for (const test of module.children.allTests()) {
        const { state } = test.result();
        count[state === 'passed' || state === 'failed' ? state : 'skipped']++;
      }
    }
    // The run can fail or be interrupted without any failed test, for example if no tests match.
    if (reason !== 'passed' && count.failed === 0) count.failed = 1;
    const skipped = modules.flatMap((module) => skippedIn(module.children));
    const failed = [...unhandledErrors.map(reasonOfFailure), ...modules.flatMap(failedIn)];
    this.#text = `${listed('skipped', skipped)}${listed('failed', failed)}\n${count.passed} passed, ${count.failed} failed, ${count.skipped} skipped\n`;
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

/** Counts the file and its suites that have their own errors, such as a load or hook failure. */
function brokenParts(module) {
  const suites = [...module.children.allSuites()];
  return [module, ...suites].filter((part) => part.errors().length > 0).length;
}

/** Returns one line per skipped test, or a single line for a suite that was skipped entirely. */
function skippedIn(children) {
  return [...children].flatMap((child) => {
    if (child.type === 'test') return isSkipped(child) ? [`${child.fullName}${reasonOf([child])}`] : [];
    const tests = [...child.children.allTests()];
    if (tests.length < 2 || !tests.every(isSkipped)) return skippedIn(child.children);
    return [`${child.fullName}: ${tests.length} tests${reasonOf(tests)}`];
  });
}

function isSkipped(test) {
  return !['passed', 'failed'].includes(test.result().state);
}

function reasonOf(tests) {
  const reasons = tests.map((test) => test.result().note ?? (test.meta().needs && `needs ${test.meta().needs}`));
  const known = [...new Set(reasons)].filter((reason) => reason !== undefined);
  return known.length === 0 ? '' : ` (${known.join(', ')})`;
}
