/**
 * The view of job queues and schedules: an overview of a namespace, or the details of one queue.
 */
import type { ComponentChildren, VNode } from 'preact';
import { type Column, Loaded, Section, Table } from '../components/layout.tsx';
import { Pager, usePages } from '../components/pager.tsx';
import { Text } from '../components/text.tsx';
import { QueueLocation, type QueueSummary, readQueues } from '../keys/queues.ts';
import type { Query } from '../route.ts';
import { type ByteString, toLossyText } from '../text/bytes.ts';
import { count, timeZone } from '../text/format.ts';
import { NamespaceSearch } from './namespace-search.tsx';
import { OutcomeTag, QueueDetail, QueueState, waitingTime } from './queue-detail.tsx';
import { queuesUrl, queueUrl } from './queue-url.ts';
import { cronOf, lastRunOf, nextRunOf } from './schedule-times.tsx';

export function QueuesView({ query: { namespace = '', queue = '' } }: { readonly query: Query }): VNode {
  return (
    <div key={queuesUrl(namespace, queue)}>
      {queue === '' ? (
        <Overview namespace={namespace} />
      ) : (
        <QueueDetail queue={new QueueLocation(namespace, toLossyText(queue))} back={queuesUrl(namespace)} />
      )}
    </div>
  );
}

function Overview({ namespace }: { readonly namespace: ByteString }): VNode {
  const request = usePages((from, signal) => readQueues(namespace, from, signal), 5_000);
  const scope =
    request.from !== undefined || request.value?.next !== undefined
      ? ' on this page'
      : namespace === ''
        ? ''
        : ' in this namespace';
  return (
    <>
      <NamespaceSearch kind="Queue" namespace={namespace} urlOf={queuesUrl} />
      <Loaded of={request}>
        {({ items }) => {
          const queues = items.filter(({ queue }) => queue.scheduleName === undefined);
          const schedules = items.filter(({ queue }) => queue.scheduleName !== undefined);
          const keyOf = ({ queue }: QueueSummary): string => queue.keys.name;
          return (
            <>
              <Section title="Queues">
                <Table
                  label="Queues"
                  rows={queues}
                  keyOf={keyOf}
                  columns={queueColumns(queues)}
                  empty={`There are no queues${scope}. A queue appears once it has jobs or workers.`}
                />
              </Section>
              <Section title="Schedules">
                <Table
                  label="Schedules"
                  rows={schedules}
                  keyOf={keyOf}
                  columns={scheduleColumns}
                  empty={`There are no schedules${scope}.`}
                />
              </Section>
              {schedules.length > 0 && <p class="muted">Run times are shown in your time zone: {timeZone()}</p>}
              <Pager of={request} />
            </>
          );
        }}
      </Loaded>
    </>
  );
}

const nameColumn: Column<QueueSummary> = {
  title: 'Name',
  cell: ({ queue }) => (
    <a href={queueUrl(queue)}>
      <Text text={queue.scheduleName ?? queue.keys.name} />
    </a>
  ),
};
const stateColumn: Column<QueueSummary> = { title: 'State', cell: (summary) => <QueueState summary={summary} /> };

const completedColumn: Column<QueueSummary> = {
  title: 'Completed',
  isNumber: true,
  // A 0 would suggest that a queue without history has completed no jobs.
  cell: ({ counts: { completed } }) => (completed > 0 ? count(completed) : '–'),
};

const queueColumns = (rows: readonly QueueSummary[]): readonly Column<QueueSummary>[] => [
  nameColumn,
  stateColumn,
  { title: 'Ready', isNumber: true, cell: ({ counts }) => count(counts.ready) },
  { title: 'Delayed', isNumber: true, cell: ({ counts }) => count(counts.delayed) },
  { title: 'Active', isNumber: true, cell: ({ counts }) => count(counts.active) },
  {
    title: 'Dead',
    isNumber: true,
    cell: ({ counts: { dead } }) => (dead > 0 ? <b class="error-text">{count(dead)}</b> : '0'),
  },
  ...(rows.some(({ counts }) => counts.completed > 0) ? [completedColumn] : []),
  { title: 'Workers', isNumber: true, cell: ({ workers }) => count(workers) },
  { title: 'Longest wait', isNumber: true, cell: ({ oldest }) => (oldest === undefined ? '–' : waitingTime(oldest)) },
];

const scheduleColumns: readonly Column<QueueSummary>[] = [
  nameColumn,
  stateColumn,
  { title: 'Cron', cell: cronOf },
  { title: 'Last run', cell: lastRunOf },
  { title: 'Last outcome', cell: outcomeCell },
  { title: 'Next run', cell: nextRunOf },
];

function outcomeCell({ lastOutcome: outcome }: QueueSummary): ComponentChildren {
  if (outcome === undefined) return '–';
  const message = outcome.status === 'completed' ? undefined : outcome.lastError?.message;
  return (
    <>
      <OutcomeTag outcome={outcome} />{' '}
      {typeof message === 'string' && (
        <span class="error-text">
          <Text text={message} max={60} />
        </span>
      )}
    </>
  );
}
