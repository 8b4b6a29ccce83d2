/** Shows which prefixes and keys use the most space. They are measured only on request. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { numberOf } from '../api/messages.ts';
import { useRequest } from '../components/hooks.ts';
import { type Column, Loaded, Table } from '../components/layout.tsx';
import { Key } from '../components/text.tsx';
import { type MeasureOptions, measureKeys, measureWrites } from '../keys/largest.ts';
import type { Ranking, Usage } from '../keys/prefix-sizes.ts';
import type { Snapshot } from '../live/snapshot.ts';
import { compactedRevision, spaceOf } from '../live/statistics.ts';
import { clock, count, size } from '../text/format.ts';
import { filterOf, keysUrl, keyUrl } from './key-url.ts';

/** The writes are measured too if the history takes at least this share of the space. */
const historyShareMin = 0.1;

export function LargestKeys({ snapshot }: { readonly snapshot: Snapshot }): VNode {
  const [run, setRun] = useState<{ readonly number: number; readonly hasHistory: boolean }>();
  const start = (): void => {
    const { usedBytes, historyBytes = 0 } = spaceOf(snapshot);
    setRun({ number: (run?.number ?? 0) + 1, hasHistory: historyBytes >= historyShareMin * usedBytes });
  };
  return (
    <div class="spaced">
      {run !== undefined && (
        <div key={run.number}>
          <Measurement title="Largest current keys" counted="Keys" unit="keys" measure={measureKeys} />
          {run.hasHistory && (
            <Measurement
              title="Largest writes since the last compaction, including overwritten and deleted values"
              counted="Writes"
              unit="revisions"
              measure={(options) =>
                measureWrites(compactedRevision(snapshot), numberOf(snapshot.status.header.revision), options)
              }
            />
          )}
        </div>
      )}
      <span class="actions">
        <button type="button" class="small" onClick={start}>
          {run === undefined ? 'Show largest keys' : 'Measure again'}
        </button>
        {run !== undefined && (
          <button type="button" class="small" onClick={() => setRun(undefined)}>
            Close
          </button>
        )}
      </span>
    </div>
  );
}

interface MeasurementProps {
  readonly title: string;
  /** The title of the column with the counts. */
  readonly counted: string;
  /** The unit of the progress. */
  readonly unit: string;
  readonly measure: (options: MeasureOptions) => Promise<Ranking>;
}

function Measurement({ title, counted, unit, measure }: MeasurementProps): VNode {
  const [progress, setProgress] = useState('');
  const request = useRequest((signal) => {
    const onProgress = (done: number, total: number): void => setProgress(`${count(done)} of ${count(total)} ${unit}`);
    return measure({ signal, onProgress }).finally(() => setProgress(''));
  }, []);
  const columns: readonly Column<Usage>[] = [
    { title: 'Prefix or key', cell: (usage) => <Path usage={usage} /> },
    { title: 'Size', isNumber: true, cell: ({ bytes }) => <b>{size(bytes)}</b> },
    { title: counted, isNumber: true, cell: (usage) => count(usage.count) },
  ];
  return (
    <>
      <h3>{title}</h3>
      {progress !== '' ? (
        <p class="empty" aria-live="off">
          Measured {progress}…
        </p>
      ) : (
        <Loaded of={request}>
          {({ entries, isExact }) => (
            <>
              <Table
                label={title}
                rows={entries}
                keyOf={({ path }) => path}
                empty="There are none."
                columns={columns}
              />
              <p class="muted">
                Keys and values as measured at {clock(request.readAt!)}, without storage overhead.{' '}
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
