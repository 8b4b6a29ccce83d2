/** The details of one queue or schedule: its state, its counts, its last outcome and its jobs. */
import { type OldestJob, type RunOutcome, scheduleQueuePrefix } from '@quorate/recipes/browser';
import type { VNode } from 'preact';
import { type Action, ActionButton } from '../components/action.tsx';
import { useLiveRequest } from '../components/hooks.ts';
import { Loaded, Section, Stat, Tag } from '../components/layout.tsx';
import { Key, Text } from '../components/text.tsx';
import { type QueueLocation, type QueueSummary, readJob, readSummary } from '../keys/queues.ts';
import { removeSchedule, requestRun } from '../keys/schedule-changes.ts';
import { fromText } from '../text/bytes.ts';
import { clock, count, counted, span, timeZone } from '../text/format.ts';
import { pause, resumption } from './queue-actions.tsx';
import { ErrorMessages, Job, Jobs, StackTrace } from './queue-jobs.tsx';
import { cronOf, lastRunOf, nextRunOf } from './schedule-times.tsx';

const outcomeKinds = { completed: 'good', retrying: 'warning', failed: 'error' } as const;

interface QueueProps {
  readonly queue: QueueLocation;
}

export function QueueDetail({ queue, back }: QueueProps & { readonly back: string }): VNode {
  const request = useLiveRequest((signal) => readSummary(queue, signal), []);
  const current = request.error === undefined && request.value?.exists ? request.value : undefined;
  return (
    <>
      <p>
        <a class="up" href={back}>
          ← All queues and schedules
        </a>
      </p>
      <div class="title">
        <h2>
          <Text text={queue.keys.name} />
        </h2>
        {current !== undefined && <QueueState summary={current} />}
        {queue.namespace !== '' && (
          <span class="muted">
            in namespace <Key bytes={queue.namespace} />
          </span>
        )}
        {current !== undefined && (
          <ActionButton
            key={String(current.isPaused)}
            action={(current.isPaused ? resumption : pause)(queue)}
            isSmall
          />
        )}
        {current !== undefined && queue.scheduleName !== undefined && <ScheduleButton summary={current} back={back} />}
      </div>
      <Loaded of={request}>
        {(summary) => (summary.exists ? <Contents summary={summary} /> : <Missing queue={queue} />)}
      </Loaded>
    </>
  );
}

function Contents({ summary }: { readonly summary: QueueSummary }): VNode {
  const { queue, lastOutcome, oldest } = summary;
  return (
    <>
      <Counts summary={summary} />
      {queue.scheduleName !== undefined && (
        <>
          <Section title="Schedule">
            <dl class="list">
              <dt>Cron</dt>
              <dd>{cronOf(summary)}</dd>
              <dt>Last run</dt>
              <dd>{lastRunOf(summary)}</dd>
              <dt>Next run</dt>
              <dd>{nextRunOf(summary)}</dd>
            </dl>
            {summary.workers > 0 && (
              <p class="muted">The schedule can be removed once no process declares it or executes a run.</p>
            )}
            <p class="muted">Run times are shown in your time zone: {timeZone()}</p>
          </Section>
          <Section title="Last outcome">
            <LastOutcome outcome={lastOutcome} />
          </Section>
        </>
      )}
      {oldest !== undefined && <OldestWaiting queue={queue} oldest={oldest} />}
      <Jobs summary={summary} />
    </>
  );
}

/** The quotes make a stray space in the name visible. */
function Missing({ queue: { keys, scheduleName } }: QueueProps): VNode {
  return (
    <p class="empty">
      There is no {scheduleName === undefined ? 'queue' : 'schedule'} named “
      <Key bytes={fromText(scheduleName ?? keys.name)} />
      ”.{' '}
      {scheduleName === undefined &&
        `A queue appears once it has jobs or workers. To open a schedule, enter “${scheduleQueuePrefix}” before its name.`}
    </p>
  );
}

/** A run needs a live process, and a removal needs that there is none. */
function ScheduleButton({ summary, back }: { readonly summary: QueueSummary; readonly back: string }): VNode {
  const { queue, workers, isPaused } = summary;
  if (workers > 0) return <ActionButton key="run" action={runNow(queue, isPaused)} isSmall />;
  return <ActionButton key="remove" action={scheduleRemoval(queue)} onDone={() => location.assign(back)} isSmall />;
}

export function QueueState({ summary }: { readonly summary: QueueSummary }): VNode {
  const { queue, isPaused, workers, counts, isBackingOff, lastOutcome } = summary;
  if (isPaused) return <Tag kind="warning">paused</Tag>;
  if (workers === 0) return <Tag kind="warning">no {queue.scheduleName === undefined ? 'workers' : 'processes'}</Tag>;
  if (lastOutcome !== undefined && lastOutcome.failedRuns > 0) return <Tag kind="error">failing</Tag>;
  if (isBackingOff) return <Tag kind="warning">retrying</Tag>;
  if (counts.active > 0) return <Tag kind="good">running</Tag>;
  return <Tag>{counts.ready + counts.delayed > 0 ? 'waiting' : 'idle'}</Tag>;
}

export function waitingTime({ readyAtMs, isExact }: OldestJob): string {
  return `${isExact ? '' : '≥ '}${span((Date.now() - readyAtMs) / 1_000)}`;
}

function Counts({ summary: { queue, counts, workers, oldest } }: { readonly summary: QueueSummary }): VNode {
  return (
    <dl class="stats">
      <Stat label="Ready" value={count(counts.ready)} />
      <Stat label="Delayed" value={count(counts.delayed)} />
      <Stat label="Active" value={count(counts.active)} />
      <Stat label="Dead" value={count(counts.dead)} />
      {counts.completed > 0 && <Stat label="Completed" value={count(counts.completed)} />}
      <Stat label={queue.scheduleName === undefined ? 'Workers' : 'Processes'} value={count(workers)} />
      <Stat label="Longest wait" value={oldest === undefined ? '–' : waitingTime(oldest)} />
    </dl>
  );
}

function OldestWaiting({ queue, oldest }: QueueProps & { readonly oldest: OldestJob }): VNode {
  const request = useLiveRequest(
    async (signal) => ({ job: await readJob(queue, oldest.id, signal) }),
    [oldest.id, oldest.readyAtMs],
  );
  return (
    <Section title="Oldest waiting job">
      <Loaded of={request}>
        {({ job }) =>
          job === undefined ? (
            <p class="empty">The job has just finished.</p>
          ) : (
            <Job job={job} status={`Ready since ${clock(new Date(oldest.readyAtMs))}`} />
          )
        }
      </Loaded>
    </Section>
  );
}

function LastOutcome({ outcome }: { readonly outcome: RunOutcome | undefined }): VNode {
  if (outcome === undefined) return <p class="empty">No outcome has been recorded.</p>;
  const { status, dueMs, atMs, attempt, failedRuns, lastSuccessMs, lastError } = outcome;
  return (
    <article class="job" aria-label="Last outcome">
      <header>
        <div>
          <OutcomeTag outcome={outcome} /> Run of {clock(new Date(dueMs))}
          <div class="muted">
            Attempt {attempt} ended at {clock(new Date(atMs))}
            {failedRuns > 0 && ` · ${counted(failedRuns, 'failed run')} in a row`}
            {status !== 'completed' &&
              ` · last success: ${lastSuccessMs === undefined ? 'none recorded' : clock(new Date(lastSuccessMs))}`}
          </div>
        </div>
      </header>
      {status === 'completed' && lastError?.atMs && (
        <p class="muted">
          {attempt > 1 && lastError.atMs >= dueMs ? 'An earlier attempt' : 'An attempt of an earlier run'} failed at{' '}
          {clock(new Date(lastError.atMs))}:
        </p>
      )}
      <ErrorMessages error={lastError} />
      <StackTrace error={lastError} />
    </article>
  );
}

export function OutcomeTag({ outcome: { status } }: { readonly outcome: RunOutcome }): VNode {
  return <Tag kind={outcomeKinds[status]}>{status}</Tag>;
}

function runNow(queue: QueueLocation, isPaused: boolean): Action {
  const note = isPaused ? ' The schedule is paused, so the run waits until you resume it.' : '';
  return {
    title: 'Run schedule now',
    verb: 'Run now',
    effect: () => (
      <p>One of the schedule's processes starts an additional run. The scheduled times do not change.{note}</p>
    ),
    run: async () => {
      await requestRun(queue);
      return `Enqueued a run.${note}`;
    },
  };
}

function scheduleRemoval(queue: QueueLocation): Action {
  return {
    title: 'Remove schedule',
    verb: 'Remove schedule',
    isDestructive: true,
    effect: () => (
      <p>
        This deletes the schedule with its last outcome and any unfinished run. If a process declares it again, it does
        not make up for missed times.
      </p>
    ),
    run: async () => {
      await removeSchedule(queue);
      return 'Removed the schedule.';
    },
  };
}
