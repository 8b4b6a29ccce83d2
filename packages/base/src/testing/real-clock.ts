/** The system clock, for tests that wait on real sockets and files. */
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import type { Clock } from '../clock.ts';

export const realClock: Clock = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  after: (delayMs, fn) => {
    const timer = setTimeout(fn, delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
  soon: (fn) => void setImmediate(fn),
};
