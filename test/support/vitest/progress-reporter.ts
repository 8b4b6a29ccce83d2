/** Shows the progress of a suite in a few lines, and names the files that have outgrown the quick suite. */
import type { Reporter, TestModule, TestSpecification, Vitest } from 'vitest/node';
import { outgrownAdvice } from './suites.ts';

const linesMax = 10;

export default class ProgressReporter implements Reporter {
  #vitest!: Vitest;
  #total = 0;
  #finished = 0;

  onInit(vitest: Vitest): void {
    this.#vitest = vitest;
  }

  onTestRunStart(files: readonly TestSpecification[]): void {
    this.#total = files.length;
    this.#finished = 0;
  }

  onTestModuleEnd(): void {
    if (++this.#finished % Math.ceil(this.#total / linesMax) !== 0) return;
    this.#vitest.logger.log(`${this.#finished} of ${this.#total} test files, ${Math.round(process.uptime())} s`);
  }

  onTestRunEnd(modules: readonly TestModule[]): void {
    const passed = modules.filter((one) => one.ok() && !one.project.name.startsWith('node-'));
    const advice = outgrownAdvice(passed.map((one) => [one.relativeModuleId, one.diagnostic().duration / 1_000]));
    if (advice !== undefined) this.#vitest.logger.log(`\n${advice}`);
  }
}
