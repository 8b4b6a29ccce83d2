/**
 * Measures the CPU time of a server's busiest thread, which limits its throughput on any number of
 * cores. It reads /proc, so it works only on Linux; see proc(5).
 */
import { readdirSync, readFileSync } from 'node:fs';

/** Clock ticks per second of /proc/<pid>/stat. */
const ticksPerSecond = 100;

/** CPU seconds of the busiest thread and the busiest member. */
export interface Busiest {
  readonly thread: number;
  /** CPU seconds of all threads of the busiest member. */
  readonly member: number;
}

/** Parses the CPU seconds of a process or thread from its `stat` file. */
export function secondsOf(stat: string): number {
  // The command name in parentheses can contain spaces.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond;
}

/** Accumulates the CPU time that a cluster's members use during its turns. */
export class ThreadTimes {
  readonly #pids: readonly number[];
  /** CPU seconds by path under /proc. */
  readonly #taken = new Map<string, number>();
  #before: ReadonlyMap<string, number> = new Map();

  constructor(pids: readonly number[]) {
    this.#pids = pids;
  }

  begin(): void {
    this.#before = this.#read();
  }

  end(): void {
    for (const [path, seconds] of this.#read()) {
      this.#taken.set(path, (this.#taken.get(path) ?? 0) + seconds - (this.#before.get(path) ?? 0));
    }
  }

  get busiest(): Busiest {
    const most = (isWanted: (path: string) => boolean): number =>
      Math.max(0, ...[...this.#taken].filter(([path]) => isWanted(path)).map(([, seconds]) => seconds));
    return { thread: most((path) => path.includes('task')), member: most((path) => !path.includes('task')) };
  }

  #read(): Map<string, number> {
    const paths = this.#pids.flatMap((pid) => [
      `${pid}`,
      ...readdirSync(`/proc/${pid}/task`).map((thread) => `${pid}/task/${thread}`),
    ]);
    return new Map(paths.flatMap((path) => secondsAt(path)));
  }
}

/** Returns no entry for a thread that has just exited. */
function secondsAt(path: string): [string, number][] {
  try {
    return [[path, secondsOf(readFileSync(`/proc/${path}/stat`, 'latin1'))]];
  } catch {
    return [];
  }
}
