/** The format of the results file from which the tables in the documentation are generated. */
import type { BusyRow } from '../busy/report.ts';
import type { CallersRow } from '../callers/report.ts';
import type { GoClientRow } from '../go-client/report.ts';
import type { Row } from '../load/report.ts';
import type { MemoryRow } from '../memory/report.ts';
import type { OperationGrowthRow } from '../operation-growth/report.ts';
import type { PauseRow } from '../pauses/report.ts';
import type { QueueWorkersRow } from '../queue-workers/report.ts';
import type { ReadsRow } from '../reads/report.ts';
import type { Restart } from '../restarts/report.ts';
import type { SteadyMemoryRow } from '../steady-memory/report.ts';
import type { SweepRow } from '../sweep/report.ts';
import { othersShareMax } from './host-load.ts';
import type { Probe } from './probe.ts';

/** The row type of each step of `npm run bench -- all`. */
export interface StepRows {
  readonly sweep: SweepRow;
  readonly callers: CallersRow;
  readonly 'queue-workers': QueueWorkersRow;
  readonly busy: BusyRow;
  readonly memory: MemoryRow;
  readonly 'steady-memory': SteadyMemoryRow;
  readonly restarts: Restart;
  readonly 'go-client': GoClientRow;
  readonly reads: ReadsRow;
  readonly 'operation-growth': OperationGrowthRow;
  readonly load: Row;
  readonly pauses: PauseRow;
  readonly 'catch-up': PauseRow;
  readonly 'page-growth': OperationGrowthRow;
  readonly mtls: GoClientRow;
}

export type StepName = keyof StepRows;
export type Figures = { readonly [Name in StepName]?: Measurement<StepRows[Name]> };

/** These steps can be published without a full run. Their tables then name their own origin. */
export const standaloneSteps: readonly StepName[] = ['sweep', 'catch-up', 'page-growth', 'mtls'];

/** What was measured, and where. */
export interface Origin {
  readonly commit: string;
  readonly versions: Readonly<Record<'kvd' | 'etcd' | 'redis' | 'node', string>>;
  readonly hardware: string;
}

/** The conditions under which a step ran once. */
export interface Attempt {
  /** Start time in ISO 8601 format. */
  readonly takenAt: string;
  readonly durationSeconds: number;
  /** Fraction of the host's CPU time that other processes used during the step. */
  readonly othersShare: number;
  /** The speed of the host before and after the step. */
  readonly probes: readonly Probe[];
}

/** The results of one step, and the attempt that they come from. */
export interface Measurement<Result = unknown> extends Attempt {
  readonly origin: Origin;
  /** Arguments of `npm run bench`, one string per run. */
  readonly commands: readonly string[];
  /** The step's other attempts, during which the host's speed drifted more. */
  readonly discarded: readonly Attempt[];
  readonly rows: readonly Result[];
}

/** Returns the steps of `figures` that were measured at `origin` on an idle host. */
export function reusableSteps(figures: Figures, origin: Origin): Figures {
  const steps = Object.entries<Measurement>(figures);
  return Object.fromEntries(steps.filter(([, step]) => difference(step.origin, origin) === undefined && isIdle(step)));
}

/** Returns the steps that only a full run can publish. */
export function fullRunSteps(figures: Figures): [name: string, step: Measurement][] {
  return Object.entries<Measurement>(figures).filter(([name]) => !standaloneSteps.includes(name as StepName));
}

/** Throws unless all steps have the same origin, except for the standalone ones. */
export function checkOneOrigin(figures: Figures): void {
  const steps = fullRunSteps(figures);
  for (const [name, { origin }] of steps) {
    const [firstName, first] = steps[0]!;
    const found = difference(first.origin, origin);
    if (found !== undefined) throw new Error(`steps "${firstName}" and "${name}" have different ${found}`);
  }
}

/** Throws if the host was busy during a step. */
export function checkIdleHost(figures: Figures): void {
  for (const [name, step] of Object.entries<Measurement>(figures)) {
    if (isIdle(step)) continue;
    const percent = Math.round(step.othersShare * 100);
    throw new Error(`other processes used ${percent}% of the CPU during step "${name}"; rerun it on an idle host`);
  }
}

export function isIdle({ othersShare }: Attempt): boolean {
  return othersShare <= othersShareMax;
}

/** Describes how two origins differ, or returns undefined if they are equal. */
export function difference(one: Origin, other: Origin): string | undefined {
  const fields = { commit: 'commits', versions: 'versions', hardware: 'hardware' } as const;
  for (const [field, plural] of Object.entries(fields) as [keyof Origin, string][]) {
    const [first, second] = [JSON.stringify(one[field]), JSON.stringify(other[field])];
    if (first !== second) return `${plural}: ${first} and ${second}`;
  }
  return undefined;
}
