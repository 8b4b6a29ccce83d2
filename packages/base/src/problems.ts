/**
 * Logs persistent problems, such as a disk that is filling up. Monitors report their findings on
 * every check. A problem is logged when it starts or escalates, periodically while it persists, and
 * when it is resolved, so recent log lines always show the cause.
 */
import type { Clock } from './clock.ts';
import type { LogFields } from './errors.ts';
import type { Logger } from './telemetry.ts';

export interface Problem {
  /** The severity. `error` means that client requests are failing or soon will. */
  readonly level: 'warn' | 'error';
  /** A constant message that describes the problem to an operator. */
  readonly message: string;
  readonly facts?: LogFields;
  /** The message logged on resolution. Defaults to `message` prefixed with `solved: `. */
  readonly solution?: string;
  /** Interval between repeated log lines. Defaults to one hour, or ten minutes for an error. */
  readonly repeatMs?: number;
  /** Set if the reporter logs the problem itself. Defaults to false. */
  readonly isLogged?: boolean;
  /** Set for a warning that must be visible even if the application has no logger. Defaults to false. */
  readonly isNotice?: boolean;
}

export interface ProblemsOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
  /** The logger for notices. Defaults to `logger`. */
  readonly notices?: Logger;
}

const repeatMs = { warn: 3_600_000, error: 600_000 } as const;
/** A flapping problem is logged at most once per this interval. */
const flapIntervalMs = 60_000;

/** The tracked state of one named problem. */
interface Entry {
  /** The most recent report. */
  readonly problem: Problem;
  readonly sinceMs: number;
  /** When the problem was resolved, or undefined while it is active. */
  endedMs: number | undefined;
  /** Time and level of the last log line that reported it as active. */
  readonly lastLogged: { readonly atMs: number; readonly level: Problem['level'] };
  /** When its resolution was last logged. */
  solvedMs: number;
  /** Whether the latest log line reports it as resolved. */
  isLoggedAsSolved: boolean;
}

export class Problems {
  readonly #options: ProblemsOptions;
  readonly #entries = new Map<string, Entry>();

  constructor(options: ProblemsOptions) {
    this.#options = options;
  }

  /** The active problems, with errors first. */
  get current(): readonly Problem[] {
    const all = [...this.#entries.values()].flatMap(({ problem, endedMs }) => (endedMs === undefined ? problem : []));
    return [...all.filter(({ level }) => level === 'error'), ...all.filter(({ level }) => level === 'warn')];
  }

  /** Sets the current problem for `name`. Undefined marks it as resolved. */
  report(name: string, problem: Problem | undefined): void {
    const nowMs = this.#options.clock.nowMs();
    const entry = this.#entries.get(name);
    if (problem === undefined) {
      if (entry !== undefined) this.#solved(entry, nowMs);
      return;
    }
    const isNew = entry?.endedMs !== undefined || entry === undefined;
    const isAlreadyLogged = entry !== undefined && !isDue(entry, problem, nowMs);
    this.#entries.set(name, {
      problem,
      sinceMs: isNew ? nowMs : entry.sinceMs,
      endedMs: undefined,
      lastLogged: isAlreadyLogged ? entry.lastLogged : { atMs: nowMs, level: problem.level },
      solvedMs: entry?.solvedMs ?? Number.NEGATIVE_INFINITY,
      isLoggedAsSolved: isAlreadyLogged && entry.isLoggedAsSolved,
    });
    if (isAlreadyLogged || problem.isLogged === true) return;
    const { logger, notices = logger } = this.#options;
    (problem.isNotice === true ? notices : logger)[problem.level](problem.message, problem.facts);
  }

  #solved(entry: Entry, nowMs: number): void {
    entry.endedMs ??= nowMs;
    if (entry.isLoggedAsSolved || nowMs - entry.solvedMs < flapIntervalMs) return;
    entry.isLoggedAsSolved = true;
    const { message, solution, isLogged } = entry.problem;
    if (isLogged === true) return;
    entry.solvedMs = nowMs;
    this.#options.logger.info(solution ?? `solved: ${message}`, { afterMs: Math.round(entry.endedMs - entry.sinceMs) });
  }
}

function isDue({ problem: before, lastLogged, isLoggedAsSolved }: Entry, problem: Problem, nowMs: number): boolean {
  // The latest log line must never understate an active problem.
  if (isLoggedAsSolved || (problem.level === 'error' && lastLogged.level === 'warn')) return true;
  const isSame = before.message === problem.message;
  const pauseMs = isSame ? (problem.repeatMs ?? repeatMs[problem.level]) : flapIntervalMs;
  return nowMs - lastLogged.atMs >= pauseMs;
}
