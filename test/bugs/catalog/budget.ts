/** Bugs in the byte budget of calls. They were written together with its checks. */
import type { Bug } from '../bug.ts';

export const budget: readonly Bug[] = [
  {
    id: 'closed-call-keeps-unsent-bytes',
    violates: 'liveness',
    fault: 'The unsent responses of a canceled call or a lost connection stay reserved forever.',
    file: 'packages/rpc/src/budget/call-memory.ts',
    from: '    this.setUnsent(0);\n    this.isClosed = true;',
    to: '    this.isClosed = true;',
  },
  {
    id: 'released-memory-wakes-no-waiter',
    violates: 'liveness',
    fault: 'A call that waits for memory is not woken when another call releases it.',
    file: 'packages/rpc/src/budget/pool.ts',
    from: '    if (bytes < 0) this.#wake();\n',
    to: '',
  },
  {
    id: 'waiter-is-woken-once',
    violates: 'liveness',
    fault: 'A pool starts its waiters only once, so later ones wait forever.',
    file: 'packages/rpc/src/budget/pool.ts',
    from: '    this.#isWakeDue = false;\n    const turns',
    to: '    const turns',
  },
];
