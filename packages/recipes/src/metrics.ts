/**
 * Prometheus metrics of queues and schedules.
 *
 * @module metrics
 */

import { inspect } from 'node:util';
import type { Limits } from '@quorate/client';
import type { Queue } from './queue.ts';
import type { Schedule } from './scheduler.ts';
import { callLimits } from './shared/call-limits.ts';

interface Sample {
  readonly name: keyof typeof helpTexts;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

const helpTexts = {
  quorate_queue_jobs: 'Number of jobs in each state.',
  quorate_queue_oldest_waiting_seconds: 'How long the oldest job has been ready to run.',
  quorate_queue_attempts_total: 'Attempts that have ended in this process, by outcome.',
  quorate_schedule_failed_runs: 'Runs that have failed their last attempt since a run completed.',
  quorate_schedule_last_success_timestamp_seconds: 'When a run last completed; 0 if none has.',
  quorate_schedule_waiting_seconds: 'How long a run has been overdue, for any reason.',
  quorate_schedule_attempts_total: 'Attempts that have ended in this process, by outcome.',
} as const;

/**
 * Returns the metrics of queues and schedules in Prometheus' text format. Gauges are read from the
 * store, so all processes report the same values. Counters cover the workers that these objects
 * have started. Names must be unique, even across namespaces.
 *
 * @example
 * ```ts
 * app.get('/metrics', () => exportMetrics([mails, nightlyReport]));
 * ```
 */
export function exportMetrics(sources: Iterable<Queue | Schedule>, limits?: Limits): Promise<string>;
export async function exportMetrics(
  sources: Iterable<Queue | Schedule>,
  limits: Limits = {},
  ...extra: unknown[]
): Promise<string> {
  const own = callLimits('exportMetrics(sources, options)', limits, extra);
  if (typeof sources?.[Symbol.iterator] !== 'function') throw invalidSource(sources);
  const samples = (await Promise.all(Array.from(new Set(sources), (source) => samplesOf(source, own)))).flat();
  return Object.entries(helpTexts)
    .flatMap(([name, help]) => {
      const lines = linesOf(samples.filter((sample) => sample.name === name));
      const type = name.endsWith('_total') ? 'counter' : 'gauge';
      return lines.length === 0 ? [] : [`# HELP ${name} ${help}\n`, `# TYPE ${name} ${type}\n`, ...lines];
    })
    .join('');
}

async function samplesOf(source: Queue | Schedule, limits: Limits): Promise<Sample[]> {
  if (typeof source?.readMetrics !== 'function') throw invalidSource(source);
  const state = await source.readMetrics(limits);
  const attempts = (name: Sample['name'], labels: Sample['labels']): Sample[] =>
    Object.entries(source.attemptCounts).map(([outcome, value]) => ({ name, labels: { ...labels, outcome }, value }));
  if ('outcome' in state) {
    const labels = { schedule: state.name };
    const { failedRuns = 0, lastSuccessMs = 0 } = state.outcome ?? {};
    return [
      { name: 'quorate_schedule_failed_runs', labels, value: failedRuns },
      { name: 'quorate_schedule_last_success_timestamp_seconds', labels, value: lastSuccessMs / 1_000 },
      { name: 'quorate_schedule_waiting_seconds', labels, value: state.waitMs / 1_000 },
      ...attempts('quorate_schedule_attempts_total', labels),
    ];
  }
  const { name: queue, counts, waitMs } = state;
  return [
    ...Object.entries(counts).map(
      ([jobState, value]): Sample => ({ name: 'quorate_queue_jobs', labels: { queue, state: jobState }, value }),
    ),
    { name: 'quorate_queue_oldest_waiting_seconds', labels: { queue }, value: waitMs / 1_000 },
    ...attempts('quorate_queue_attempts_total', { queue }),
  ];
}

/** Throws TypeError for a repeated series, of which Prometheus would silently keep one. */
function linesOf(samples: readonly Sample[]): string[] {
  const seen = new Set<string>();
  return samples.map(({ name, labels, value }) => {
    const pairs = Object.entries(labels).map(([label, text]) => `${label}="${escapeLabel(text)}"`);
    const series = `${name}{${pairs.join()}}`;
    if (seen.has(series)) throw new TypeError(`exportMetrics got two sources for ${pairs[0]}; pass only one`);
    seen.add(series);
    return `${series} ${value}\n`;
  });
}

function escapeLabel(text: string): string {
  return text.replace(/[\\"]/g, '\\$&').replaceAll('\n', '\\n');
}

function invalidSource(source: unknown): TypeError {
  return new TypeError(`exportMetrics takes a list of queues and schedules, not ${inspect(source, { depth: 0 })}`);
}
