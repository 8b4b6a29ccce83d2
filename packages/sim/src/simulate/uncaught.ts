/** Takes the uncaught errors of a run away from Node.js and the test runner. */
import type { EventEmitter } from 'node:events';
import nodeProcess from 'node:process';
import { setImmediate } from 'node:timers/promises';
import { SimulatedCrash } from '@quorate/base';
import type { Scheduler } from '../scheduler.ts';
import { outsideProcesses } from './process-context.ts';

/** Captured before the timers are replaced. */
const nextTurn = setImmediate;

/** Passes exceptions only to `scheduler` and rejections to `onRejection`, until the returned function has resolved. */
export function catchUncaught(scheduler: Scheduler, onRejection: (error: unknown) => void): () => Promise<void> {
  const restores = [
    replaceListeners('unhandledRejection', (error) => {
      if (!(error instanceof SimulatedCrash)) onRejection(error);
    }),
    replaceListeners('uncaughtException', (error) => {
      if (!(error instanceof SimulatedCrash)) scheduler.fail(error);
      // The remaining ticks, including the scheduler's, need another turn of the event loop.
      outsideProcesses(() => void nextTurn());
    }),
  ];
  return async () => {
    // Node.js reports unhandled rejections only after the run, which blocks the event loop.
    await nextTurn();
    for (const restore of restores) restore();
  };
}

function replaceListeners(event: string, replacement: (error: unknown) => void): () => void {
  const emitter: EventEmitter = nodeProcess;
  const listeners = emitter.rawListeners(event) as (() => void)[];
  emitter.removeAllListeners(event).on(event, replacement);
  return () => {
    emitter.off(event, replacement);
    for (const listener of listeners) emitter.on(event, listener);
  };
}
