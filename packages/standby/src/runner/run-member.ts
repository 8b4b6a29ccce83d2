/** The implementation of `kvctl standby run`, apart from flag parsing. */
import type { Clock } from '@quorate/base';
import type { Space } from '@quorate/client';
import type { Plan, StopReason } from '../guard/protocol.ts';
import type { StandbyMemberOptions } from '../member-options.ts';
import { serveMetrics } from './metrics-server.ts';
import { RoleReports } from './role-reports.ts';
import { Runner } from './runner.ts';
import { RunnerMetrics } from './runner-metrics.ts';

export interface RunnerOptions {
  readonly group: string;
  readonly member: StandbyMemberOptions;
  readonly plan: Plan;
  /** Exits when the program does. */
  readonly once: boolean;
  /** Path of the program's state file; empty for none. */
  readonly stateFile: string;
  /** Shell command to run on each role change; empty for none. */
  readonly onChange: string;
  /** `host:port` on which to serve metrics; empty for none. */
  readonly listenMetrics: string;
}

/** The runner's interface to its process. */
export interface RunnerEnvironment {
  readonly clock: Clock;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Writes log output. */
  readonly write: (text: string) => void;
  /** Calls `fn` on SIGINT and SIGTERM, until the returned function is called. */
  readonly onInterrupt: (fn: (signal: string) => void) => () => void;
  /** Returns the path of the guard's script. */
  readonly findGuard: () => string;
}

/**
 * Runs until the process is interrupted, then leaves the group. With `once`, it also ends when the
 * program does, and resolves to the stop reason. Rejects with TypeError for an invalid option.
 */
export async function runMember(
  space: Space,
  options: RunnerOptions,
  world: RunnerEnvironment,
): Promise<StopReason | undefined> {
  const server = options.listenMetrics === '' ? undefined : await serveMetrics(options.listenMetrics);
  const reports = new RoleReports(options, world);
  try {
    const runner = new Runner(space, options, { ...world, reports });
    if (server !== undefined) reports.metrics = new RunnerMetrics(server.meter, runner.member);
    return await runner.run();
  } finally {
    await reports.finish();
    server?.close();
  }
}
