/** The cron expression and the run times of a schedule, for the overview and the schedule's own page. */
import type { ComponentChildren } from 'preact';
import { Tag } from '../components/layout.tsx';
import { Text } from '../components/text.tsx';
import { isOverdue, type QueueSummary } from '../keys/queues.ts';
import { clock, span } from '../text/format.ts';

export function cronOf({ lastRun: { cron, timeZone = '' } }: QueueSummary): ComponentChildren {
  if (cron === undefined) return 'unknown';
  return (
    <>
      <code>
        <Text text={cron} />
      </code>{' '}
      <span class="muted">
        <Text text={timeZone} />
      </span>
    </>
  );
}

export function lastRunOf({ lastRun: { job, dueMs, requestedMs } }: QueueSummary): string {
  return job === undefined || dueMs === undefined ? 'never' : clock(new Date(requestedMs ?? dueMs));
}

export function nextRunOf({ lastRun: { cron, nextMs } }: QueueSummary): ComponentChildren {
  // Releases before 0.10.0 store neither the expression nor the next run.
  if (nextMs === undefined) return cron === undefined ? 'unknown' : 'none';
  return (
    <>
      {clock(new Date(nextMs))}{' '}
      {isOverdue(nextMs) ? (
        <Tag kind="warning">overdue</Tag>
      ) : (
        <span class="countdown">(in {span((nextMs - Date.now()) / 1_000)})</span>
      )}
    </>
  );
}
