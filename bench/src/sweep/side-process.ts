/** Child process of the sweep. It opens one store, and runs the turns that its parent requests. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { childrenOf } from '../common/processes.ts';
import { cpuMicrosOf } from '../common/rate.ts';
import { listOf } from './data.ts';
import { type RepeatedRow, type SideOptions, type SingleRow, UnsupportedError } from './suite.ts';
import { suites } from './suites/index.ts';

export type Request =
  | { readonly kind: 'open' }
  | { readonly kind: 'warm-up' | 'turn'; row: string; durationMs: number };

export interface Turn {
  readonly calls: number;
  readonly elapsedMs: number;
  /** CPU time of this process and its children, such as servers. */
  readonly cpuMicros: number;
}

export type Response =
  | { readonly kind: 'done'; readonly turn?: Turn }
  /** `missing` is a module or a method that the checkout does not have. */
  | { readonly kind: 'unsupported' | 'missing' | 'failed'; readonly reason: string };

/** Timers that became due while the process was suspended run in this time, instead of in the turn. */
const wakeUpMs = 10;

const options = JSON.parse(process.argv[2]!) as SideOptions;
const suite = suites.find(({ name }) => name === options.suite)!;
let store: unknown;

process.on('message', async (request: Request) => process.send!(await respond(request).catch(describeFailure)));
process.on('disconnect', () => process.exit());

async function respond(request: Request): Promise<Response> {
  if (request.kind === 'open') {
    store = await suite.open(options);
    return { kind: 'done' };
  }
  await sleep(wakeUpMs);
  const row = suite.rows.find(({ name }) => name === request.row)!;
  if ('prepare' in row) return { kind: 'done', turn: await runOnce(row) };
  const { callers = 1, warmUpCallers = callers } = row;
  if (request.kind === 'turn') return { kind: 'done', turn: await repeat(row, callers, request.durationMs) };
  await row.setUp?.(store);
  for (const count of [warmUpCallers, callers]) await repeat(row, count, request.durationMs / 2);
  return { kind: 'done' };
}

async function runOnce(row: SingleRow<unknown>): Promise<Turn> {
  const operation = await row.prepare(store);
  const cost = await costOf(operation.run);
  await operation.cleanUp?.();
  return { calls: 1, ...cost };
}

async function repeat(row: RepeatedRow<unknown>, callers: number, durationMs: number): Promise<Turn> {
  let calls = 0;
  const caller = async (endMs: number): Promise<void> => {
    // A timer could not end the turn, because a synchronous store never yields to the event loop.
    do {
      const result = await row.call(store);
      row.check?.(result);
      calls++;
    } while (performance.now() < endMs);
  };
  const cost = await costOf(() => {
    const endMs = performance.now() + durationMs;
    return Promise.all(listOf(callers, () => caller(endMs)));
  });
  return { calls, ...cost };
}

async function costOf(work: () => unknown): Promise<Omit<Turn, 'calls'>> {
  const children = childrenOf(process.pid);
  const [cpuBefore, startedMs] = [cpuMicrosWith(children), performance.now()];
  await work();
  return { elapsedMs: performance.now() - startedMs, cpuMicros: cpuMicrosWith(children) - cpuBefore };
}

/** Includes the children that have exited, such as commands. */
function cpuMicrosWith(children: readonly number[]): number {
  const { user, system } = process.cpuUsage();
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ')[1]!.split(' ');
  return user + system + cpuMicrosOf(children) + 10_000 * (Number(fields[13]) + Number(fields[14]));
}

function describeFailure(error: NodeJS.ErrnoException): Response {
  if (error instanceof UnsupportedError) return { kind: 'unsupported', reason: error.message };
  const isMissing = error.code === 'ERR_MODULE_NOT_FOUND' || error instanceof TypeError;
  return { kind: isMissing ? 'missing' : 'failed', reason: error.stack ?? String(error) };
}
