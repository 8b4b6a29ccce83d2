/** Selects steps from the command line, and divides each into batches. */
import { positiveInteger } from '../support/arguments.ts';
import { type Batch, type Step, steps } from './steps.ts';

export interface PlannedStep {
  readonly step: Step;
  /** Infinity repeats the step until its time is up. */
  readonly size: number;
}

/**
 * Parses arguments of the form `STEP` or `STEP=SIZE`. Without any, it selects all steps. With a
 * time limit, repeatable steps without a size are repeated.
 */
export function planSteps(args: readonly string[], hasTimeLimit: boolean): PlannedStep[] {
  return (args.length === 0 ? steps.map(({ id }) => id) : args).map((arg) => {
    const [, id, text] = /^([^=]*)(?:=(.*))?$/.exec(arg)!;
    const step = steps.find((one) => one.id === id);
    if (step === undefined) throw new Error(`unknown step "${id}"; --list shows the steps`);
    if (text === undefined)
      return { step, size: hasTimeLimit && step.runs !== 'once' ? Number.POSITIVE_INFINITY : step.size };
    if (step.unit === undefined) throw new Error(`the step ${id} has no size`);
    return { step, size: positiveInteger(`the size of ${id}`, text) };
  });
}

/** Yields batches with consecutive seeds. After the first, it stops as soon as time is up. */
export function* batchesOf(
  { step, size }: PlannedStep,
  { seed, jobs }: Omit<Batch, 'size'>,
  isTimeUp: () => boolean,
): Generator<Batch> {
  const sizeMax = step.runs === 'once' ? size : step.size;
  for (let done = 0; done < size && (done === 0 || !isTimeUp()); done += sizeMax) {
    yield { seed: seed + done, size: Math.min(sizeMax, size - done), jobs };
  }
}
