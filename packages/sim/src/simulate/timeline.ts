/** Turns the trace of a run into the timeline that a user reads. */
import { escapeControls } from '@quorate/base';
import type { Change } from '@quorate/mvcc';
import { KeyValue } from '@quorate/proto';
import { hashText } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { TraceEvent } from '../cluster/trace.ts';
import { WriteAuthors } from './write-authors.ts';

/** Number of characters shown at each end of a long key or value. */
const shownEndLength = 35;
const shownChangesMax = 3;

/** The keys that record the state of a job, as `queue/NAME/GROUP/…ID`. */
const jobKey = /^queue\/([^/]+)\/(?:(job|dead)\/|(active)\/[^/]+\/)(.*)$/s;
/** The indexes and other bookkeeping of the queue, the scheduler, the cache and session stores. */
const internalKey =
  /^(?:queue\/[^/]+\/(?:job|dead|active|ready|delayed|worker|inbox|progress|held|result|expiry)\/|queue\/schedule:[^/]+\/|cache\/[^/]+\/claims\/|session-user\/)/;

export class Timeline {
  readonly authors: WriteAuthors;
  readonly #cluster: SimCluster;
  /** The revision that each write in the trace stands for. */
  readonly #revisions = new Map<TraceEvent, number>();

  constructor(cluster: SimCluster) {
    const { trace, truth } = cluster;
    this.#cluster = cluster;
    this.authors = new WriteAuthors(truth);
    // A write's author is known only once its response arrives, so its line is written later.
    truth.onRecorded((changes) => {
      const hash = changes.reduce((sum, { record }) => hashText(record.toString('latin1'), sum), 0);
      trace.add(`revision ${truth.lastRevision} has the hash ${hash}`);
      this.#revisions.set(trace.events.at(-1)!, truth.lastRevision);
    });
  }

  /** Returns the events so far. Identical lines at the same time are merged. */
  events({ showsInternalKeys = false }: { showsInternalKeys?: boolean } = {}): TraceEvent[] {
    const { trace, truth } = this.#cluster;
    const authors = this.authors.byRevision();
    const merged: { readonly event: TraceEvent; count: number }[] = [];
    for (const event of trace.events) {
      const revision = this.#revisions.get(event);
      const last = merged.at(-1);
      if (revision !== undefined) {
        const changes = truth.changesAt(revision);
        const parts = showsInternalKeys ? changes.map(describeChange) : summarize(changes);
        const by = authors.has(revision) ? ` by ${authors.get(revision)}` : '';
        const text = `revision ${revision}${by}: ${showsInternalKeys ? parts.join(', ') : abridge(parts)}`;
        if (parts.length > 0) merged.push({ event: { ...event, text }, count: 1 });
      } else if (last?.event.atMs === event.atMs && last.event.text === event.text) last.count++;
      else merged.push({ event, count: 1 });
    }
    return merged.map(({ event, count }) =>
      count === 1 ? event : { ...event, text: `${event.text} (${count} times)` },
    );
  }
}

/** Like {@link escapeControls}, but omits the middle of a long text. Growing values differ at the end. */
export function abbreviate(text: string): string {
  if (text.length <= 2 * shownEndLength) return escapeControls(text);
  // The cuts may split a surrogate pair.
  return escapeControls(`${text.slice(0, shownEndLength)}…${text.slice(-shownEndLength)}`.replace(/\p{Cs}/gu, ''));
}

/** Describes the user's own changes, and what happened to jobs instead of the keys of a queue. */
function summarize(changes: readonly Change[]): string[] {
  const stepsByJob = new Map<string, Set<string>>();
  for (const { type, key, record } of changes) {
    const [, queue, group, active, id] = jobKey.exec(key) ?? [];
    if (queue === undefined) continue;
    const job = `job ${quote(Buffer.from(id!, 'latin1'))} of queue ${quote(Buffer.from(queue, 'latin1'))}`;
    const verb = type === 'put' && KeyValue.decode(record).version === 1 ? 'create' : type;
    stepsByJob.set(job, (stepsByJob.get(job) ?? new Set<string>()).add(`${verb} ${group ?? active}`));
  }
  const own = changes.filter(({ key }) => !internalKey.test(key));
  return [...own.map(describeChange), ...[...stepsByJob].map(([job, steps]) => `${jobVerb(steps)} ${job}`)];
}

function jobVerb(steps: ReadonlySet<string>): string {
  if (steps.has('create dead')) return 'dead-letter';
  if (steps.has('create active')) return steps.has('create job') ? 'add and claim' : 'claim';
  if (steps.has('create job')) return steps.has('delete dead') ? 'retry' : 'add';
  if (steps.has('delete active')) return steps.has('delete job') ? 'complete' : 'requeue';
  return steps.has('delete job') || steps.has('delete dead') ? 'remove' : 'update';
}

function describeChange({ type, record }: Change): string {
  const { key, value } = KeyValue.decode(record);
  return type === 'put' ? `put ${quote(key)} = ${quote(value)}` : `delete ${quote(key)}`;
}

function abridge(parts: readonly string[]): string {
  const rest = parts.length > shownChangesMax ? [`and ${parts.length - shownChangesMax} more`] : [];
  return [...parts.slice(0, shownChangesMax), ...rest].join(', ');
}

function quote(bytes: Buffer): string {
  return `'${abbreviate(bytes.toString())}'`;
}
