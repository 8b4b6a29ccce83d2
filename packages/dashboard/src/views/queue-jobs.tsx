/** The jobs of a queue in one state, with their data, results and last errors. */
import { type JobError, type JobErrorCause, jobStates } from '@quorate/recipes/browser';
import type { ComponentChildren, VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { ActionButton } from '../components/action.tsx';
import { useLiveRequest } from '../components/hooks.ts';
import { Loaded, Section } from '../components/layout.tsx';
import { Pager, usePages } from '../components/pager.tsx';
import { LongText, Text } from '../components/text.tsx';
import type { Page } from '../keys/children.ts';
import { readLatestDeadJobs, sortedDeadJobsMax } from '../keys/dead-jobs.ts';
import {
  type Completion,
  type ListedJob,
  type ListedState,
  type QueueLocation,
  type QueueSummary,
  readJobs,
  readProgress,
} from '../keys/queues.ts';
import type { ByteString } from '../text/bytes.ts';
import { clock, count, counted, elapsed } from '../text/format.ts';
import { indented } from '../text/json.ts';
import { keyUrl } from './key-url.ts';
import { cancellation, removal, removalOfAll, retry, retryAll } from './queue-actions.tsx';

const causesMax = 3;
const states: readonly ListedState[] = [...jobStates, 'completed'];
const titles: Readonly<Record<ListedState, string>> = {
  ready: 'Ready',
  delayed: 'Delayed',
  active: 'Active',
  dead: 'Dead',
  completed: 'Completed',
};

interface JobsProps {
  readonly summary: QueueSummary;
}

export function Jobs({ summary }: JobsProps): VNode {
  const [state, setState] = useState(() => initialState(summary));
  const isLatestFirst = state === 'dead' && summary.counts.dead <= sortedDeadJobsMax;
  const hasHistory = summary.counts.completed > 0 || state === 'completed';
  return (
    <Section title="Jobs">
      <fieldset class="forms">
        <legend class="visually-hidden">State</legend>
        {(hasHistory ? states : jobStates).map((one) => (
          <button key={one} type="button" aria-pressed={one === state} onClick={() => setState(one)}>
            {titles[one]} ({count(summary.counts[one])})
          </button>
        ))}
      </fieldset>
      <JobList key={`${state} ${isLatestFirst}`} state={state} isLatestFirst={isLatestFirst} summary={summary} />
    </Section>
  );
}

/** Prefers the states that show failures. */
function initialState({ counts, isBackingOff }: QueueSummary): ListedState {
  if (counts.dead > 0) return 'dead';
  if (isBackingOff) return 'delayed';
  return states.find((state) => counts[state] > 0) ?? 'ready';
}

interface JobListProps extends JobsProps {
  readonly state: ListedState;
  readonly isLatestFirst: boolean;
}

function JobList({ state, isLatestFirst, summary }: JobListProps): VNode {
  const { queue, counts, newestCompleted } = summary;
  const total = counts[state];
  // The history stays at its first job, because new jobs would displace the one that the user is reading.
  const firstCompleted = useRef<ByteString | undefined>(undefined);
  const request = usePages<Page<ListedJob>>(async (from, signal) => {
    if (isLatestFirst) return readLatestDeadJobs(queue, from, signal);
    const page = await readJobs(queue, { state, from: from ?? firstCompleted.current }, signal);
    if (state === 'completed' && from === undefined && !signal.aborted) firstCompleted.current = page.items[0]?.key;
    return page;
  });
  const showNewest = (): void => {
    firstCompleted.current = undefined;
    request.reload();
  };
  const newestShown = state === 'completed' && request.from === undefined ? request.value?.items[0]?.key : undefined;
  const hasNewer = newestShown !== undefined && newestCompleted !== undefined && newestCompleted < newestShown;
  return (
    <>
      <div class="tabs">
        {hasNewer && (
          <>
            <button type="button" class="small" onClick={showNewest}>
              Reload
            </button>
            <span class="muted">More jobs have completed.</span>
          </>
        )}
        {state === 'dead' && total > 0 && <ActionButton action={retryAll(queue, total)} isSmall />}
        {state !== 'active' && total > 0 && <ActionButton action={removalOfAll(queue, state, total)} isSmall />}
      </div>
      {state === 'dead' && !isLatestFirst && (
        <p class="muted">There are more than {count(sortedDeadJobsMax)} dead jobs, so they are sorted by ID.</p>
      )}
      <Loaded of={request}>
        {({ items }) => (
          <>
            {items.length === 0 && <p class="empty">{emptyText(state, total)}</p>}
            {items.map((job) => (
              <Job
                key={job.key}
                job={job}
                status={statusOf(job, state)}
                progress={state === 'active' && <Progress queue={queue} id={job.id} />}
              >
                {job.entry !== undefined && <ActionButton action={cancellation(queue, job)} isSmall />}
                {state === 'dead' && job.isValid && <ActionButton action={retry(queue, job)} isSmall />}
                {state === 'dead' && <ActionButton action={removal(queue, job)} isSmall />}
              </Job>
            ))}
            <Pager of={request} />
          </>
        )}
      </Loaded>
    </>
  );
}

function emptyText(state: ListedState, total: number): string {
  if (state === 'completed' && total === 0) return 'The history is empty.';
  if (total === 0) return `There are no ${state} jobs.`;
  const reason = state === 'active' ? ', or were claimed while the store was full' : '';
  return `The ${state} jobs have changed their state${reason}.`;
}

function statusOf(job: ListedJob, state: ListedState): ComponentChildren {
  const { readyAtMs, worker, isInterrupted, startedAtMs, completion } = job;
  const { error, failed } = job.stored;
  if (state === 'completed')
    return completion?.finishedAtMs ? `Completed at ${clock(new Date(completion.finishedAtMs))}` : 'Completed';
  if (worker !== undefined) {
    return (
      <>
        {isInterrupted ? 'Interrupted' : 'Running'} on <Text text={worker} />
        {isInterrupted
          ? ', which has lost its lease. The next worker recovers it'
          : startedAtMs !== undefined && ` since ${clock(new Date(startedAtMs))}`}
      </>
    );
  }
  if (readyAtMs === undefined) return error?.atMs ? `Failed at ${clock(new Date(error.atMs))}` : 'Failed';
  const label = state === 'ready' ? 'Ready since' : failed > 0 ? 'Next attempt at' : 'Due at';
  return `${label} ${clock(new Date(readyAtMs))}`;
}

function Progress({ queue, id }: { readonly queue: QueueLocation; readonly id: string }): VNode | null {
  const request = useLiveRequest((signal) => readProgress(queue, id, signal), []);
  if (request.value === undefined || request.error !== undefined) return null;
  return (
    <p>
      Progress:{' '}
      <code>
        <Text text={JSON.stringify(request.value)} max={300} />
      </code>
    </p>
  );
}

interface JobProps {
  readonly job: ListedJob;
  readonly status: ComponentChildren;
  readonly progress?: ComponentChildren;
  /** The job's action buttons. */
  readonly children?: ComponentChildren;
}

export function Job({ job: { id, key, stored, isValid, completion }, status, progress, children }: JobProps): VNode {
  const { data, error, failed, attempts, priority } = stored;
  const used = completion === undefined ? failed : failed + 1;
  return (
    <article class="job" aria-label={`Job ${id}`}>
      <header>
        <div>
          <a class="key" href={keyUrl(key)}>
            <Text text={id} />
          </a>
          {isValid && (
            <div class="muted">
              {status} · {count(used)} of {counted(attempts, 'attempt')} used · priority {priority}
            </div>
          )}
          {completion !== undefined && <div class="muted">{timesOf(completion)}</div>}
        </div>
        <span class="actions">{children}</span>
      </header>
      {progress}
      {completion !== undefined && error?.atMs !== undefined && (
        <p class="muted">An earlier attempt failed at {clock(new Date(error.atMs))}:</p>
      )}
      <ErrorMessages error={error} />
      <details>
        <summary>{isValid ? 'Data' : 'Stored value'}</summary>
        <LongText label="Job data" text={isValid ? jsonText(data) : String(data)} />
      </details>
      {completion?.result !== undefined && (
        <details>
          <summary>Result</summary>
          <LongText label="Job result" text={jsonText(completion.result)} />
        </details>
      )}
      <StackTrace error={error} />
    </article>
  );
}

function timesOf({ addedAtMs, startedAtMs, finishedAtMs }: Completion): string {
  const parts = [
    addedAtMs && `Added at ${clock(new Date(addedAtMs))}`,
    addedAtMs && startedAtMs && `waited ${elapsed(addedAtMs, startedAtMs)}`,
    startedAtMs && `started at ${clock(new Date(startedAtMs))}`,
    startedAtMs && finishedAtMs && `ran for ${elapsed(startedAtMs, finishedAtMs)}`,
  ];
  return parts.filter((part) => part !== undefined).join(' · ');
}

function jsonText(value: unknown): string {
  const json = JSON.stringify(value) ?? 'undefined';
  return indented(json) ?? json;
}

export function ErrorMessages({ error }: { readonly error: JobError | undefined }): VNode {
  return (
    <>
      {errorChain(error).map((message, i) => (
        <p key={i} class="error-text">
          {i > 0 && 'Caused by: '}
          <Text text={message} max={1_100} />
        </p>
      ))}
    </>
  );
}

export function StackTrace({ error }: { readonly error: JobError | undefined }): VNode | null {
  if (typeof error?.stack !== 'string') return null;
  return (
    <details>
      <summary>Stack trace</summary>
      <LongText label="Stack trace" text={error.stack} />
    </details>
  );
}

/** Returns the messages of an error and its causes. A record edited by hand may lack them. */
function errorChain(error: JobErrorCause | undefined): string[] {
  const messages: string[] = [];
  for (let link = error; typeof link?.message === 'string' && messages.length <= causesMax; link = link.cause)
    messages.push(link.message);
  return messages;
}
