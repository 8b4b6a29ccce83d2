/** The details of one queue: its counts, its oldest waiting job, and its dead jobs. */
import type { JobError, JobErrorCause } from '@quorate/recipes/browser';
import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { type Action, ActionButton } from '../components/action.tsx';
import { usePolling, useRequest } from '../components/hooks.ts';
import { Loaded, Section, Stat, Tag } from '../components/layout.tsx';
import { Pager, usePager } from '../components/pager.tsx';
import { Key, LongText, Text } from '../components/text.tsx';
import {
  type JobRecord,
  type OldestJob,
  type QueueLocation,
  type QueueSummary,
  readDeadJobs,
  readJob,
  readSummary,
  removeDeadJob,
  retryDeadJob,
} from '../keys/queues.ts';
import { clock, count, counted, span } from '../text/format.ts';
import { indented } from '../text/json.ts';
import { keyUrl } from './key-url.ts';

const causesMax = 3;

interface QueueProps {
  readonly queue: QueueLocation;
}

export function QueueDetail({ queue, back }: QueueProps & { readonly back: string }): VNode {
  const request = useRequest((signal) => readSummary(queue, signal), []);
  usePolling(3_000, request);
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
        {request.value !== undefined && <QueueState summary={request.value} />}
        {queue.namespace !== '' && (
          <span class="muted">
            in namespace <Key bytes={queue.namespace} />
          </span>
        )}
      </div>
      <Loaded of={request}>
        {({ counts, workers, oldest }) => (
          <>
            <dl class="stats">
              <Stat label="Ready" value={count(counts.ready)} />
              <Stat label="Delayed" value={count(counts.delayed)} />
              <Stat label="Active" value={count(counts.active)} />
              <Stat label="Dead" value={count(counts.dead)} />
              <Stat label="Workers" value={count(workers)} />
              <Stat label="Longest wait" value={oldest === undefined ? '–' : waitingTime(oldest)} />
            </dl>
            <OldestWaiting queue={queue} oldest={oldest} />
            <DeadJobs queue={queue} total={counts.dead} onChange={request.reload} />
          </>
        )}
      </Loaded>
    </>
  );
}

export function QueueState({ summary: { isPaused, workers, counts } }: { readonly summary: QueueSummary }): VNode {
  if (isPaused) return <Tag kind="warning">paused</Tag>;
  if (workers === 0) return <Tag kind="warning">no workers</Tag>;
  if (counts.active > 0) return <Tag kind="good">running</Tag>;
  return <Tag>{counts.ready + counts.delayed > 0 ? 'waiting' : 'idle'}</Tag>;
}

export function waitingTime({ readyAtMs, isExact }: OldestJob): string {
  return `${isExact ? '' : '≥ '}${span((Date.now() - readyAtMs) / 1_000)}`;
}

function OldestWaiting({ queue, oldest }: QueueProps & { readonly oldest: OldestJob | undefined }): VNode {
  const request = useRequest(
    async (signal) => ({ job: oldest && (await readJob(queue, oldest.id, signal)) }),
    [oldest?.id, oldest?.readyAtMs],
  );
  return (
    <Section title="Oldest waiting job">
      {oldest === undefined ? (
        <p class="empty">No job is waiting for a worker.</p>
      ) : (
        <Loaded of={request}>
          {({ job }) =>
            job === undefined ? (
              <p class="empty">The job has just finished.</p>
            ) : (
              <Job job={job} status={`Ready since ${clock(new Date(oldest.readyAtMs))}`} />
            )
          }
        </Loaded>
      )}
    </Section>
  );
}

interface DeadJobsProps extends QueueProps {
  readonly total: number;
  readonly onChange: () => void;
}

function DeadJobs({ queue, total, onChange }: DeadJobsProps): VNode {
  const pager = usePager();
  const request = useRequest((signal) => readDeadJobs(queue, pager.from, signal), [pager.from]);
  // Records can be large, so they are read again only when their number changes.
  const [loadedTotal, setLoadedTotal] = useState(total);
  useEffect(() => {
    if (total === loadedTotal || request.isBusy) return;
    setLoadedTotal(total);
    request.reload();
  }, [total, request.isBusy]);
  const onDone = (): void => {
    request.reload();
    onChange();
  };
  return (
    <Section
      title="Dead jobs"
      actions={
        <button type="button" class="small" onClick={onDone}>
          Reload
        </button>
      }
    >
      <Loaded of={request}>
        {({ items, next }) => (
          <>
            {items.length === 0 && <p class="empty">There are no {pager.from !== undefined && 'more '}dead jobs.</p>}
            {items.map((job) => (
              <Job key={job.key} job={job} status={failureTime(job.stored.error)}>
                {job.isValid && <ActionButton action={retry(queue, job)} onDone={onDone} isSmall />}
                <ActionButton action={removal(queue, job)} onDone={onDone} isSmall />
              </Job>
            ))}
            <Pager pager={pager} next={next} />
          </>
        )}
      </Loaded>
    </Section>
  );
}

function failureTime(error: JobError | undefined): string {
  return error?.atMs ? `Failed at ${clock(new Date(error.atMs))}` : 'Failed';
}

interface JobProps {
  readonly job: JobRecord;
  readonly status: string;
  /** The job's action buttons. */
  readonly children?: ComponentChildren;
}

function Job({ job: { id, key, stored, isValid }, status, children }: JobProps): VNode {
  const { data, error, failed, attempts, priority } = stored;
  const json = JSON.stringify(data) ?? 'undefined';
  return (
    <article class="job" aria-label={`Job ${id}`}>
      <header>
        <div>
          <a class="key" href={keyUrl(key)}>
            <Text text={id} />
          </a>
          {isValid && (
            <div class="muted">
              {status} · {count(failed)} of {counted(attempts, 'attempt')} used · priority {priority}
            </div>
          )}
        </div>
        <span class="actions">{children}</span>
      </header>
      {errorChain(error).map((message, i) => (
        <p key={i} class="error-text">
          {i > 0 && 'Caused by: '}
          <Text text={message} max={1_100} />
        </p>
      ))}
      <details>
        <summary>{isValid ? 'Data' : 'Stored value'}</summary>
        <LongText label="Job data" text={isValid ? (indented(json) ?? json) : String(data)} />
      </details>
      {typeof error?.stack === 'string' && (
        <details>
          <summary>Stack trace</summary>
          <LongText label="Stack trace" text={error.stack} />
        </details>
      )}
    </article>
  );
}

/** Returns the messages of an error and its causes. A record edited by hand may lack them. */
function errorChain(error: JobErrorCause | undefined): string[] {
  const messages: string[] = [];
  for (let link = error; typeof link?.message === 'string' && messages.length <= causesMax; link = link.cause)
    messages.push(link.message);
  return messages;
}

function retry(queue: QueueLocation, job: JobRecord): Action {
  return {
    title: 'Retry dead job',
    verb: 'Retry',
    effect: () => (
      <p>
        Job{' '}
        <code>
          <Text text={job.id} />
        </code>{' '}
        becomes ready to run again, and its attempts are reset.
      </p>
    ),
    run: async () => {
      await retryDeadJob(queue, job);
      return 'The job is ready to run again.';
    },
  };
}

function removal(queue: QueueLocation, job: JobRecord): Action {
  return {
    title: 'Remove dead job',
    verb: 'Remove',
    isDestructive: true,
    effect: () => (
      <p>
        This deletes job{' '}
        <code>
          <Text text={job.id} />
        </code>{' '}
        with its data and its error.
      </p>
    ),
    run: async () => {
      await removeDeadJob(queue, job);
      return 'Removed the job.';
    },
  };
}
