/** Queues without workers, failing or overdue schedules, and dead jobs, for the Cluster view. */
import type { ComponentChildren, VNode } from 'preact';
import { isDenied } from '../api/gateway.ts';
import { useLiveRequest } from '../components/hooks.ts';
import { Text } from '../components/text.tsx';
import { checkedQueuesMax, readQueueFailures } from '../keys/queue-failures.ts';
import type { QueueLocation } from '../keys/queues.ts';
import { clock, count, counted } from '../text/format.ts';
import { queuesUrl, queueUrl } from './queue-url.ts';

const listedMax = 5;

export function QueueFailures(): VNode | null {
  const request = useLiveRequest(readQueueFailures, [], 15_000);
  const { value, error } = request;
  if (error !== undefined && !isDenied(error))
    return <p class="muted">Queues and schedules could not be checked: {error.message}.</p>;
  if (value === undefined) return null;
  const { schedules, overdue, queues, unattended, isPartial } = value;
  const deadTotal = queues.reduce((sum, { deadCount }) => sum + deadCount, 0);
  return (
    <>
      <Failures title={`Queues without workers (${count(unattended.length)})`} rows={unattended}>
        {({ waitingCount, interruptedCount }) =>
          [
            ...(waitingCount > 0 ? [counted(waitingCount, 'waiting job')] : []),
            ...(interruptedCount > 0 ? [counted(interruptedCount, 'interrupted job')] : []),
          ].join(', ')
        }
      </Failures>
      <Failures title={`Failing schedules (${count(schedules.length)})`} rows={schedules}>
        {({ outcome: { failedRuns, atMs, lastError } }) => (
          <>
            {counted(failedRuns, 'failed run')} in a row, last attempt at {clock(new Date(atMs))}
            {typeof lastError?.message === 'string' && (
              <>
                {' · '}
                <Text text={lastError.message} max={100} />
              </>
            )}
          </>
        )}
      </Failures>
      <Failures title={`Overdue schedules without a process (${count(overdue.length)})`} rows={overdue}>
        {({ dueMs }) => `due at ${clock(new Date(dueMs))}`}
      </Failures>
      <Failures title={`Dead jobs (${count(deadTotal)})`} rows={queues}>
        {({ deadCount }) => counted(deadCount, 'dead job')}
      </Failures>
      {isPartial && (
        <p class="muted">Only the first {count(checkedQueuesMax)} queues and schedules were checked for failures.</p>
      )}
    </>
  );
}

interface FailuresProps<Row> {
  readonly title: string;
  readonly rows: readonly Row[];
  /** Describes a row after its name. */
  readonly children: (row: Row) => ComponentChildren;
}

function Failures<Row extends { readonly queue: QueueLocation }>(props: FailuresProps<Row>): VNode | null {
  const { title, rows, children } = props;
  if (rows.length === 0) return null;
  return (
    <article class="finding warning" aria-label={title}>
      <h2>
        <span aria-hidden="true">! </span>
        {title}
      </h2>
      <ol class="plain">
        {rows.slice(0, listedMax).map((row) => (
          <li key={row.queue.keys.name}>
            <a href={queueUrl(row.queue)}>
              <Text text={row.queue.scheduleName ?? row.queue.keys.name} />
            </a>
            : {children(row)}
          </li>
        ))}
        {rows.length > listedMax && (
          <li>
            <a href={queuesUrl('')}>{count(rows.length - listedMax)} more</a>
          </li>
        )}
      </ol>
    </article>
  );
}
