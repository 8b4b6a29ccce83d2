/** Measures how often the threads of a process wake up, and their CPU time. */
import { readdirSync, readFileSync } from 'node:fs';

/** The counters of one thread: totals since it started, or rates per second. */
export interface ThreadUsage {
  readonly id: string;
  readonly name: string;
  readonly wakeups: number;
  readonly cpuMs: number;
}

/** Returns a function that reads each thread's rates since this call. */
export function trackThreads(pid: number): () => ThreadUsage[] {
  const [before, startedMs] = [threadsOf(pid), performance.now()];
  return () => {
    const seconds = (performance.now() - startedMs) / 1_000;
    return threadsOf(pid).map((thread) => {
      const { wakeups, cpuMs } = before.find(({ id }) => id === thread.id) ?? { wakeups: 0, cpuMs: 0 };
      return { ...thread, wakeups: (thread.wakeups - wakeups) / seconds, cpuMs: (thread.cpuMs - cpuMs) / seconds };
    });
  };
}

/** Reads the CPU time from `schedstat`, because `stat` has a resolution of only 10 ms. */
function threadsOf(pid: number): ThreadUsage[] {
  return readdirSync(`/proc/${pid}/task`).map((id) => {
    const read = (file: string): string => readFileSync(`/proc/${pid}/task/${id}/${file}`, 'latin1');
    return {
      id,
      name: Number(id) === pid ? 'main' : read('comm').trim(),
      wakeups: Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(read('status'))![1]),
      cpuMs: Number.parseInt(read('schedstat'), 10) / 1e6,
    };
  });
}
