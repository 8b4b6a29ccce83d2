/** Requests runs and removes schedules, under the same conditions as the recipes. */
import {
  inUsePrefixes,
  type LastRun,
  lastRunKey,
  processPrefix,
  type RetryOptions,
  requestRunTxn,
} from '@quorate/recipes/browser';
import { call } from '../api/gateway.ts';
import { type KeyValue, numberOf, type TxnResponse } from '../api/messages.ts';
import { AlreadyDoneError, beforeAnyChange, ConflictError, RejectedError } from '../api/outcome.ts';
import { fromBase64, toLossyText } from '../text/bytes.ts';
import { commit } from './queue-changes.ts';
import { type QueueLocation, readRanges } from './queues.ts';

/** Rejects if a run is unfinished. */
export async function requestRun(queue: QueueLocation): Promise<void> {
  const { keys } = queue;
  const ranges = [{ key: queue.encode(keys.prefix + lastRunKey) }, { ...queue.under(processPrefix(keys)), limit: 1 }];
  const [record, process] = (await beforeAnyChange(readRanges(ranges))).map((range) => range?.kvs?.[0]);
  if (record === undefined) throw new RejectedError('the schedule does not exist');
  // Without a process the options are unknown, and the handler may not expect a retry.
  const { attempts, backoffMs }: RetryOptions = process === undefined ? { attempts: 1 } : parse<RetryOptions>(process);
  // `crypto.randomUUID` is missing on pages without TLS.
  const id = `requested-${crypto.getRandomValues(new BigUint64Array(1))[0]!.toString(16)}`;
  const request = { id, nowMs: Date.now(), attempts, backoffMs };
  if (await commit(queue, requestRunTxn(keys, parse<LastRun>(record), numberOf(record.mod_revision), request))) return;
  throw new ConflictError('another run has not finished, and runs never overlap');
}

/** Rejects if a process declares the schedule or executes a run. */
export async function removeSchedule(queue: QueueLocation): Promise<void> {
  const { succeeded = false, responses } = await call<TxnResponse>('kv/txn', {
    compare: inUsePrefixes(queue.keys).map((prefix) => ({ ...queue.under(prefix), target: 'VERSION', version: 0 })),
    success: [{ request_delete_range: queue.under(queue.keys.prefix) }],
  });
  if (!succeeded) throw new ConflictError('a process still declares the schedule or executes a run');
  if (numberOf(responses?.[0]?.response_delete_range?.deleted) === 0)
    throw new AlreadyDoneError('the schedule does not exist');
}

function parse<T>({ value }: KeyValue): T {
  return JSON.parse(toLossyText(fromBase64(value)));
}
