/**
 * Child process that sends puts at a fixed rate. Latency is measured from each put's scheduled
 * time, which avoids coordinated omission. The task is the first argument. IPC messages start and
 * stop recording, and request the results since the last report.
 */

import { Histogram } from '../common/histogram.ts';
import { Connection } from './connection.ts';
import { requests } from './requests.ts';

export interface PacedTask {
  readonly endpoint: string;
  readonly perSecond: number;
  readonly valueBytes: number;
  readonly keyCount: number;
}

/**
 * IPC commands for the generator. It records the puts scheduled between `count` and `pass`, even if
 * they complete later.
 */
export type PacedCommand = 'count' | 'pass' | 'report';

export interface PacedReport {
  readonly count: number;
  readonly failures: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
}

const connectionCount = 10;

async function run(task: PacedTask): Promise<void> {
  const connections = await Promise.all(Array.from({ length: connectionCount }, () => Connection.open(task.endpoint)));
  const { path, next } = requests({ ...task, operation: 'put' });
  const counted = { histogram: new Histogram(), failures: 0, isCounting: false };
  process.on('message', (command: PacedCommand) => {
    if (command === 'report') process.send?.(take(counted));
    else counted.isCounting = command === 'count';
  });
  process.once('disconnect', () => process.exit(0));
  const startMs = performance.now();
  let sent = 0;
  const send = (): void => {
    const nowMs = performance.now();
    for (let dueMs = dueAt(sent); dueMs <= nowMs; dueMs = dueAt(sent)) {
      const { isCounting } = counted;
      connections[sent++ % connectionCount]!.call(path, next(), (succeeded) => {
        if (!isCounting) return;
        if (!succeeded) counted.failures++;
        else counted.histogram.record(performance.now() - dueMs);
      });
    }
    setTimeout(send, 1);
  };
  const dueAt = (number: number): number => startMs + (number * 1_000) / task.perSecond;
  send();
}

function take(counted: { histogram: Histogram; failures: number }): PacedReport {
  const { histogram, failures } = counted;
  counted.histogram = new Histogram();
  counted.failures = 0;
  const { count, maxMs } = histogram;
  return { count, failures, p50Ms: histogram.percentileMs(0.5), p99Ms: histogram.percentileMs(0.99), maxMs };
}

await run(JSON.parse(process.argv[2] ?? '') as PacedTask);
