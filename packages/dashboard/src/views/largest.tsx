/** Shows which prefixes and keys use the most space. They are measured only on request. */
import type { VNode } from 'preact';
import { numberOf } from '../api/messages.ts';
import { untilUserLeaves } from '../api/session.ts';
import type { RequestState } from '../components/hooks.ts';
import { Kept, useKept } from '../components/kept.ts';
import { type Column, Loaded, Table } from '../components/layout.tsx';
import { Key } from '../components/text.tsx';
import { type MeasureOptions, measureKeys, measureWrites } from '../keys/largest.ts';
import type { Ranking, Usage } from '../keys/prefix-sizes.ts';
import type { Snapshot } from '../live/snapshot.ts';
import { compactedRevision, spaceOf } from '../live/statistics.ts';
import { clock, count, roughly, size } from '../text/format.ts';
import { filterOf, keysUrl, keyUrl } from './key-url.ts';

/** The writes are measured too if the history takes at least this share of the space. */
const historyShareMin = 0.1;

/** What one table measures. */
interface Subject {
  readonly title: string;
  /** The title of the column with the counts. */
  readonly counted: string;
  /** The unit of the progress. */
  readonly unit: string;
  readonly measure: (options: MeasureOptions, snapshot: Snapshot) => Promise<Ranking>;
}

interface Measurement extends Omit<RequestState<Ranking>, 'reload'> {
  /** Undefined before the first page and after the last. */
  readonly progress: string | undefined;
}

const currentKeys: Subject = { title: 'Largest current keys', counted: 'Keys', unit: 'keys', measure: measureKeys };
const writes: Subject = {
  title: 'Largest writes since the last compaction, including overwritten and deleted values',
  counted: 'Writes',
  unit: 'revisions',
  measure: (options, snapshot) =>
    measureWrites(compactedRevision(snapshot), numberOf(snapshot.status.header.revision), options),
};
const pending: Measurement = { value: undefined, readAt: undefined, error: undefined, progress: undefined };

/** The measurements continue, and their results stay, while other views are open. */
const measurements = new Kept<ReadonlyMap<Subject, Measurement>>(new Map());
let running: AbortController | undefined;

export function LargestKeys({ snapshot }: { readonly snapshot: Snapshot }): VNode {
  const shown = [...useKept(measurements)];
  const start = (): void => measureAll(snapshot);
  return (
    <div class="spaced">
      {shown.map(([subject, measurement]) => (
        <Result key={subject.title} subject={subject} measurement={measurement} onRetry={start} />
      ))}
      <span class="actions">
        <button type="button" class="small" onClick={start}>
          {shown.length === 0 ? 'Show largest keys' : 'Measure again'}
        </button>
        {shown.length > 0 && (
          <button type="button" class="small" onClick={discard}>
            Close
          </button>
        )}
      </span>
    </div>
  );
}

function measureAll(snapshot: Snapshot): void {
  discard();
  running = new AbortController();
  const signal = AbortSignal.any([running.signal, untilUserLeaves()]);
  const { usedBytes, historyBytes = 0 } = spaceOf(snapshot);
  for (const subject of historyBytes >= historyShareMin * usedBytes ? [currentKeys, writes] : [currentKeys]) {
    const show = (state: Partial<Measurement>): void => {
      if (!signal.aborted) measurements.set(new Map(measurements.value).set(subject, { ...pending, ...state }));
    };
    const onProgress = (done: number, total: number): void =>
      show({ progress: `${count(done)} of ${count(total)} ${subject.unit}` });
    show(pending);
    subject.measure({ signal, onProgress }, snapshot).then(
      (value) => show({ value, readAt: new Date() }),
      (error: Error) => show({ error }),
    );
  }
}

function discard(): void {
  running?.abort();
  measurements.set(new Map());
}

interface ResultProps {
  readonly subject: Subject;
  readonly measurement: Measurement;
  readonly onRetry: () => void;
}

function Result({ subject: { title, counted }, measurement, onRetry }: ResultProps): VNode {
  const { progress, readAt } = measurement;
  const columns: readonly Column<Usage>[] = [
    { title: 'Prefix or key', cell: (usage) => <Path usage={usage} /> },
    { title: 'Size', isNumber: true, cell: ({ bytes }) => <b>{size(bytes)}</b> },
    { title: counted, isNumber: true, cell: (usage) => count(usage.count) },
  ];
  return (
    <>
      <h3>{title}</h3>
      {progress !== undefined ? (
        <p class="empty" aria-live="off">
          Measured {progress}…
        </p>
      ) : (
        <Loaded of={{ ...measurement, reload: onRetry }}>
          {({ entries, isExact }) => (
            <>
              <Table
                label={title}
                rows={entries}
                keyOf={({ path }) => path}
                empty="There are none."
                columns={columns}
              />
              <p class="muted" aria-live="off">
                Keys and values as measured at {clock(readAt!)} ({roughly((Date.now() - readAt!.getTime()) / 1_000)}{' '}
                ago), without storage overhead.{' '}
                {!isExact && 'There were too many prefixes to track, so the sizes are approximate.'}
              </p>
            </>
          )}
        </Loaded>
      )}
    </>
  );
}

function Path({ usage: { path, isFolder, isRest } }: { readonly usage: Usage }): VNode {
  if (path === '') return <>all other keys</>;
  return (
    <>
      {isRest && 'other keys in '}
      <a href={isFolder ? keysUrl(filterOf({ prefix: path })) : keyUrl(path)}>
        <Key bytes={path} />
      </a>
    </>
  );
}
