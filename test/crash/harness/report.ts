/** Describes what a stage of `npm run test:crash` injected and checked, and how to replay its failures. */
import type { FaultCounts } from '@quorate/base/testing';
import type { Stage } from './stages.ts';

export interface Failure {
  /** The name of the test. Undefined if the file failed to load, or one of its hooks failed. */
  readonly test?: string;
  readonly error: ErrorText;
}

export interface ErrorText {
  readonly message: string;
  readonly cause?: ErrorText | undefined;
}

export interface StageResult {
  /** Includes the tests that a filter or an interruption kept from running. */
  readonly testCount: number;
  readonly passed: readonly { readonly name: string; readonly faults: FaultCounts }[];
  readonly failures: readonly Failure[];
}

/** One bug can fail the tests of all crash points. */
const failuresShownMax = 3;
const errorLinesMax = 6;

/** `command` repeats the whole run. */
export function describeStage(stage: Stage, { testCount, passed, failures }: StageResult, command: string): string {
  if (failures.length === 0) {
    const checked = passed.length === testCount ? stage.checks : `only ${passed.map(({ name }) => name).join('; ')}`;
    return `PASS ${stage.title}\n  injected: ${describeFaults(passed)}\n  checked:  ${checked}`;
  }
  const lines = failures
    .slice(0, failuresShownMax)
    .flatMap(({ test, error }) => [
      `failed: ${test ?? stage.file}`,
      ...linesOf(error).map((line) => `  ${line}`),
      `replay: ${command} -- ${stage.file}${test === undefined ? '' : ` -t ${patternOf(test)}`}`,
    ]);
  if (failures.length > failuresShownMax) lines.push(`and ${failures.length - failuresShownMax} more`);
  if (!stage.isDeterministic)
    lines.push('The seed repeats the faults but not the timing, so a replay can take several attempts.');
  return [`FAIL ${stage.title}`, ...lines].join('\n  ');
}

function describeFaults(tests: StageResult['passed']): string {
  const totals = new Map<string, number>();
  for (const [kind, count] of tests.flatMap(({ faults }) => Object.entries(faults))) {
    totals.set(kind, (totals.get(kind) ?? 0) + count);
  }
  return [...totals].map(([kind, count]) => `${kind} (${count.toLocaleString('en-US')})`).join(', ') || 'nothing';
}

/** fast-check puts the counterexample in the message, and the failed assertion in the cause. */
function linesOf({ message, cause }: ErrorText): string[] {
  const lines = message.split('\n').filter((line) => line !== '' && !line.startsWith('Hint: '));
  const excerpt = lines.slice(0, errorLinesMax).map((line) => line.replace(/^(.{200}).+/, '$1…'));
  return cause?.message === undefined ? excerpt : [...excerpt, ...linesOf(cause)];
}

/** Escapes a test's name as a regular expression, and quotes it for the shell. */
function patternOf(name: string): string {
  return `'${name.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&').replaceAll("'", '.')}'`;
}
