/** Reruns a failed seed with weaker process isolation, in case the isolation caused the failure. */
import { inspect } from 'node:util';
import { EscapeError } from './escapes.ts';
import { LivelockError } from './livelocks.ts';
import type { Settings } from './options.ts';
import { type RunOptions, type RunResult, ScenarioRun } from './scenario-run.ts';

export interface SeedResult extends RunResult {
  /** Present if a process had to keep running for a fake that is not a service. */
  readonly sharingWarning?: string;
}

export const nativePromiseWarning: string =
  'the code requires that promise.constructor === Promise, so Promise is not replaced. ' +
  'A crashed process then resumes if another process settles one of its promises.';

/**
 * A fake that is not a service runs partly in its caller, and breaks if that part stops with the
 * caller. That is no bug of the application, so a seed that fails this way is run again with that
 * part spared. The calls of a dead or paused process stay lost or delayed in every run.
 */
export async function runSeed(settings: Settings, options: RunOptions): Promise<SeedResult> {
  const execute = (survives = options.survives): Promise<RunResult> =>
    new ScenarioRun(settings, { ...options, survives }).execute();
  const result = await execute();
  const { failure, shared } = result;
  if (failure === undefined) {
    if (shared.resumedName === undefined) return result;
    return { ...result, sharingWarning: describeSharing(shared.resumedName, 'after its crash') };
  }
  if (isConclusive(failure.error)) return result;
  const otherwise = ` Otherwise, the seed fails with: ${textOf(failure.error)}`;
  let { isStuckAfterLoss } = result;
  if (shared.interruptedName !== undefined) {
    const spared = await execute('promises');
    const sharingWarning = describeSharing(shared.interruptedName, 'after its crash or during a pause') + otherwise;
    if (spared.failure === undefined) return { ...spared, sharingWarning };
    isStuckAfterLoss &&= spared.isStuckAfterLoss;
  }
  if (!isStuckAfterLoss) return result;
  const spared = await execute('timers');
  // Without a shared promise, the lost timer was the application's own, and its loss is a real bug.
  const name = shared.awaitedName ?? spared.shared.outlivedName;
  if (spared.failure !== undefined || name === undefined) return result;
  return { ...spared, sharingWarning: describeSharing(name, 'after its crash or exit') };
}

/** Checks whether a run fails repeatedly, and only, while `Promise` is a proxy. */
export async function needsNativePromise(settings: Settings, options: RunOptions, { cause }: Error): Promise<boolean> {
  if (isConclusive(cause)) return false;
  const passes = async (survives: RunOptions['survives']): Promise<boolean> =>
    !settings.signal.aborted &&
    (await new ScenarioRun(settings, { ...options, survives }).execute()).failure === undefined;
  return (await passes('promises')) && !(await passes(undefined));
}

export function textOf(error: unknown): string {
  const { message } = (error ?? {}) as Partial<Error>;
  return typeof message === 'string' ? message.trimEnd() : inspect(error);
}

/** Whether a rerun would only repeat real I/O or an endless loop. */
function isConclusive(error: unknown): boolean {
  return error instanceof EscapeError || error instanceof LivelockError;
}

function describeSharing(name: string, when: string): string {
  return (
    `${name} kept running ${when}, because it shares promises with other processes. ` +
    'Such faults are not fully tested. Model external systems with service().'
  );
}
