/**
 * Reads and records test/durations.json, which has the seconds that each slower test file takes. It
 * decides which unit tests are in the quick suite, and which files start first.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { BaseSequencer, type Reporter, type TestModule, type TestSpecification } from 'vitest/node';
import { root } from '../root.ts';

const file = join(root, 'test', 'durations.json');
const recorded = JSON.parse(readFileSync(file, 'utf8')) as Readonly<Record<string, number>>;

/** Faster files are not recorded. */
const recordedSecondsMin = 1;
/** Files that take this long start first, whatever their project. */
const longSeconds = 30;

/** Returns 0 for a file that is fast or new. */
export function recordedSeconds(path: string): number {
  return recorded[path] ?? 0;
}

/** Starts the longest files first, so that none is left running alone at the end. */
export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const seconds = ({ moduleId }: TestSpecification): number =>
      recordedSeconds(posix.relative(this.ctx.config.root, moduleId));
    const longOnly = (one: TestSpecification): number => (seconds(one) >= longSeconds ? seconds(one) : 0);
    // The others stay together by project, because a worker is reused only within one.
    return (await super.sort(files)).toSorted(
      (a, b) => longOnly(b) - longOnly(a) || a.project.name.localeCompare(b.project.name) || seconds(b) - seconds(a),
    );
  }
}

/** A reporter that updates the durations of the files whose tests all passed. */
export default class DurationsReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[]): void {
    const passed = modules.filter((one) =>
      [...one.children.allTests()].every((test) => test.result().state === 'passed'),
    );
    const measured = passed
      .filter((one) => one.state() === 'passed' && !one.project.name.startsWith('node-'))
      .map((one) => [one.relativeModuleId, Math.floor(one.diagnostic().duration / 1_000)] as const);
    const kept = Object.entries({ ...recorded, ...Object.fromEntries(measured) })
      .filter(([path, seconds]) => seconds >= recordedSecondsMin && existsSync(join(root, path)))
      .toSorted(([a], [b]) => (a < b ? -1 : 1));
    writeFileSync(file, `${JSON.stringify(Object.fromEntries(kept), undefined, 2)}\n`);
  }
}
