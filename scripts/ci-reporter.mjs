/**
 * The summary reporter of `.ci/run`. A skipped test fails the run, so that a failed installation
 * cannot silently disable a check. Only tests that are marked with `optional` may skip.
 */
import SummaryReporter from './summary-reporter.mjs';

export default class CiReporter extends SummaryReporter {
  maySkip(test) {
    return test.meta().isOptional === true;
  }
}
