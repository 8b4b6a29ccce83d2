/** The vitest reporter of `npm run test:crash`. It prints each stage as soon as it finishes. */
import type { FaultCounts } from '@quorate/base/testing';
import type { Reporter, TestModule, TestRunEndReason } from 'vitest/node';
import { describeStage, type ErrorText, type StageResult } from './report.ts';
import { stages } from './stages.ts';

export class CrashReporter implements Reporter {
  readonly #command: string;

  constructor(seed: number, scale: number) {
    this.#command = `QUORATE_SEED=${seed} ${scale === 1 ? '' : `QUORATE_SCALE=${scale} `}npm run test:crash`;
  }

  onTestRunStart(): void {
    console.log(`Testing crash recovery. Repeat this seed with: ${this.#command}\n`);
  }

  onTestModuleEnd(module: TestModule): void {
    const stage = stages.find(({ file }) => file === module.relativeModuleId)!;
    const result = resultOf(module);
    if (result.passed.length + result.failures.length > 0)
      console.log(`${describeStage(stage, result, this.#command)}\n`);
  }

  onTestRunEnd(modules: readonly TestModule[], errors: readonly ErrorText[], reason: TestRunEndReason): void {
    for (const { message } of errors) console.log(`FAIL unhandled error: ${message}\n  replay: ${this.#command}\n`);
    const results = modules.map(resultOf);
    const passedCount = results.flatMap(({ passed }) => passed).length;
    const failedCount = results.flatMap(({ failures }) => failures).length + errors.length;
    console.log(`${passedCount} passed, ${failedCount} failed, in ${Math.round(process.uptime())} s.`);
    if (reason === 'interrupted') console.log('The run was interrupted.');
    else if (failedCount > 0)
      console.log('For stack traces and whole errors, add --reporter=default to a replay command.');
    else if (passedCount === 0) {
      console.log(['No test matches. The files are:', ...stages.map(({ file }) => file)].join('\n  '));
      process.exitCode = 1;
    }
  }
}

function resultOf(module: TestModule): StageResult {
  const tests = [...module.children.allTests()];
  const passed = [...module.children.allTests('passed')].map((test) => ({
    name: test.name,
    faults: (test.meta() as { faults: FaultCounts }).faults,
  }));
  const failures = [
    ...[module, ...module.children.allSuites()].flatMap((suite) => suite.errors().map((error) => ({ error }))),
    ...[...module.children.allTests('failed')].map((test) => ({ test: test.name, error: test.result().errors![0]! })),
  ];
  return { testCount: tests.length, passed, failures };
}
