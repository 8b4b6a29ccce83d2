/**
 * `check consistency`: runs a mixed workload against a cluster that may be failing, and checks the
 * history that the clients observed.
 */
import { open } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { checkRun, type Finding, type History, historyLines, type Operation, type Run } from '@quorate/checker';
import { errorText, systemRandom } from '@quorate/client/internal';
import { deleteAll, requireEmptyPrefix } from '../check-prefix.ts';
import { type Command, command } from '../command.ts';
import type { CheckContext } from '../consistency/context.ts';
import { observe } from '../consistency/run.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, durationFlag, numberFlag, stringFlag } from '../flags.ts';
import { untilInterrupted } from '../interrupt.ts';
import type { ConsistencyReport, ReportedCall } from '../print/reports.ts';
import { orFail, type Session, withSession } from '../session.ts';
import { fromText, toText } from '../text/bytes.ts';
import { endpointsOf } from './endpoint.ts';

const findingsMax = 20;
/** Delay between lock and lease operations at 1 request/s. It is divided by the actual rate. */
const stepDelayMs = 100_000;
const stepDelayMinMs = 100;

export const consistencyCommand: Command = command({
  name: 'consistency',
  isLong: true,
  isOwn: true,
  summary: 'Checks linearizability, watches, locks and leases while you inject faults',
  flags: {
    duration: durationFlag({ value: 60_000, help: 'how long to run the workload' }),
    rate: numberFlag({ argument: 'calls', value: 500, help: 'requests per second' }),
    cluster: booleanFlag({ help: 'use the endpoints of all cluster members' }),
    prefix: stringFlag({
      argument: 'prefix',
      value: '/kvctl-check-consistency/',
      help: 'key prefix that the check writes under',
    }),
    history: stringFlag({ argument: 'file', help: 'write the operation history to this file, as JSON lines' }),
  },
  more: `Runs reads, writes, watches, locks and leases against every endpoint. While it runs, you can kill
members, cut connections or fill disks. It then checks that the history is linearizable, that
watches delivered every event in order, and that locks and leases kept their guarantees.

Prints PASS, or FAIL with the operations that show the violation. Exits with 0 for PASS, 1 for FAIL,
and 2 if no request received a response. Ctrl-C stops the workload early and checks the history so
far.
`,
  run: ({ flags, line, terminal }) =>
    withSession({ terminal, line }, async (session) => {
      const { duration, rate, prefix } = flags;
      if (duration <= 0 || rate <= 0) throw new ExitError(Exit.badArgs, '--duration and --rate must be greater than 0');
      const show = session.format.show('consistency');
      const file = flags.history === '' ? undefined : await openFile(toText(flags.history));
      const startMs = terminal.io.clock.nowMs();
      const run = await untilInterrupted(terminal, async (signal) => {
        const endpoints = [...new Set(await endpointsOf(session, flags.cluster))];
        const context = contextOf(session, {
          endpoints,
          prefix,
          stepDelayMs: Math.max(stepDelayMs / rate, stepDelayMinMs),
        });
        const onCall = (done: number): void => terminal.progress?.update(`${done} calls`);
        const emptyRevision = await orFail(session, requireEmptyPrefix(session, prefix), { code: Exit.badConnection });
        return observe(context, emptyRevision + 1, { perSecond: rate, durationMs: duration, signal, onCall });
      });
      await deleteAll(session, prefix).catch((error: unknown) =>
        terminal.err(`Warning: the keys under ${prefix} could not be deleted: ${fromText(errorText(error))}\n`),
      );
      if (file !== undefined) await pipeline(Readable.from(historyLines(run.calls)), file.createWriteStream());
      if (run.calls.okCount === 0) throw new ExitError(Exit.badConnection, 'no request received a response');
      const report = reportOf(run, { findings: checkRun(run), startMs });
      show(report);
      if (!report.passed) throw new ExitError(Exit.error, '');
    }),
});

/**
 * Opens the history file before the workload starts, so that a bad path fails early. Throws
 * ExitError.
 */
async function openFile(path: string): ReturnType<typeof open> {
  try {
    return await open(path, 'w');
  } catch (error) {
    throw new ExitError(Exit.badArgs, fromText((error as Error).message));
  }
}

function contextOf(
  { open, call, terminal }: Session,
  own: Pick<CheckContext, 'endpoints' | 'prefix' | 'stepDelayMs'>,
): CheckContext {
  return {
    ...own,
    clock: terminal.io.clock,
    random: systemRandom,
    open: (endpoint) => open({ endpoints: (endpoint === undefined ? own.endpoints : [endpoint]).map(fromText) }),
    call,
  };
}

function reportOf(
  { calls, watches, holds, leases }: Run,
  { findings, startMs }: { readonly findings: readonly Finding[]; readonly startMs: number },
): ConsistencyReport {
  return {
    passed: findings.length === 0,
    calls: calls.operations.length,
    unanswered: countOfUnknown(calls),
    watchEvents: watches.reduce((sum, { eventCount }) => sum + eventCount, 0),
    locks: holds.length,
    leases: leases.length,
    findings: findings.slice(0, findingsMax).map(({ text, operations }) => ({
      text,
      calls: operations.map((operation) => reportedCall(operation, startMs)),
    })),
    findingCount: findings.length,
  };
}

function countOfUnknown({ operations }: History): number {
  return operations.filter(({ outcome }) => outcome.at === 'unknown').length;
}

function reportedCall({ call, caller, invokeMs, returnMs, outcome }: Operation, startMs: number): ReportedCall {
  const responded = outcome.at === 'ok' ? outcome : undefined;
  return {
    client: caller?.client ?? 0,
    endpoint: caller?.endpoint ?? '',
    invokeMs: rounded(invokeMs - startMs),
    returnMs: Number.isFinite(returnMs) ? rounded(returnMs - startMs) : null,
    call,
    answer: responded?.result ?? null,
    member: responded?.from?.memberId.toString(16) ?? '',
  };
}

/** Rounds milliseconds to three decimals. */
function rounded(ms: number): number {
  return Math.round(ms * 1_000) / 1_000;
}
