/** Formats queues and their jobs. Ids, data and errors are users' text, so their control characters are escaped. */
import type { JobErrorCause } from '@quorate/recipes/queue';
import { type ByteString, printable } from '../text/bytes.ts';
import type { Rows } from './columns.ts';
import type { ListedJob, QueueStatus } from './reports.ts';

const countColumns = ['ready', 'delayed', 'active', 'dead', 'completed'] as const;
/** The length at which a table truncates data and errors. */
const cellLengthMax = 200;

export function queueRows(queues: readonly QueueStatus[]): Rows {
  const rowOf = (status: QueueStatus): ByteString[] => [
    printable(status.queue),
    ...countColumns.map((state) => String(status[state])),
    String(status.isPaused),
  ];
  return { header: ['queue', ...countColumns, 'paused'], rows: queues.map(rowOf) };
}

export function jobRows(jobs: readonly ListedJob[]): Rows {
  const rowOf = ({ id, state, attempts, data, error }: ListedJob): ByteString[] =>
    [id, state, String(attempts), truncated(dataText(data)), truncated(errorChain(error))].map(printable);
  return { header: ['id', 'state', 'attempts', 'data', 'error'], rows: jobs.map(rowOf) };
}

/** Returns a line that starts with the id, followed by indented details. */
export function jobText({ id, state, attempts, data, error, readyAtMs }: ListedJob): ByteString {
  const due = state === 'delayed' && readyAtMs !== undefined ? ` until ${timeText(readyAtMs)}` : '';
  const lines = [`${id} ${state}${due}, attempts: ${attempts}`, `  data: ${dataText(data)}`];
  if (error !== undefined) lines.push(`  error at ${timeText(error.atMs)}: ${errorChain(error)}`);
  return lines.map((line) => `${printable(line)}\n`).join('');
}

function dataText(data: unknown): string {
  return JSON.stringify(data) ?? '';
}

function errorChain(error: JobErrorCause | undefined): string {
  const messages: string[] = [];
  for (let next = error; next; next = next.cause) messages.push(next.message);
  return messages.join('; caused by: ');
}

/** A record that was edited by hand may lack a valid time. */
function timeText(atMs: number): string {
  return new Date(atMs).toJSON() ?? 'an unknown time';
}

function truncated(text: string): string {
  return text.length > cellLengthMax ? `${text.slice(0, cellLengthMax).replace(/\p{Cs}$/u, '')}…` : text;
}
