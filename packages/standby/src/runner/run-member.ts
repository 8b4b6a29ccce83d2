/** The implementation of `kvctl standby run`, apart from flag parsing. */
import type { Space } from '@quorate/client';
import { realSystem } from '../guard/operating-system.ts';
import type { StopReason } from '../guard/protocol.ts';
import { serveMetrics } from './metrics-server.ts';
import { claimName } from './name-claim.ts';
import type { RunnerEnvironment, RunnerOptions } from './options.ts';
import { RoleReports } from './role-reports.ts';
import { Runner } from './runner.ts';
import { RunnerMetrics } from './runner-metrics.ts';

/**
 * Runs until the process is interrupted, then leaves the group. With `once`, it also ends when the
 * program does, and resolves to the stop reason, as it does if it leaves a step that is not undone.
 * Rejects with TypeError for an invalid option.
 */
export async function runMember(
  space: Space,
  options: RunnerOptions,
  environment: Omit<RunnerEnvironment, 'os' | 'claimName'> & Partial<RunnerEnvironment>,
): Promise<StopReason | undefined> {
  const world = { os: realSystem, claimName, ...environment };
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
