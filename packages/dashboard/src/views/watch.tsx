/** The Watch view: the events under a prefix, newest first, one page at a time. */
import type { VNode } from 'preact';
import { useKept } from '../components/kept.ts';
import { Table } from '../components/layout.tsx';
import { Key } from '../components/text.tsx';
import { previewBytes } from '../keys/watch-record.ts';
import { count, counted } from '../text/format.ts';
import { keyUrl } from './key-url.ts';
import { changeWatch, runWatch, stopWatch, type WatchState, watchState } from './watch-state.ts';

const pageSize = 100;

export function WatchView(): VNode {
  const state = useKept(watchState);
  const { prefix, run, record, problem, pausedAt } = state;
  const isOn = run !== undefined;
  const submit = (event: Event): void => {
    event.preventDefault();
    if (isOn) stopWatch();
    else if (record.events.length === 0 || confirm('Start a new watch and discard the recorded events?'))
      void runWatch();
  };
  return (
    <>
      <form class="search" onSubmit={submit}>
        <label>
          Key prefix to watch
          <input
            value={prefix}
            disabled={isOn}
            placeholder="all keys"
            spellcheck={false}
            autocomplete="off"
            onInput={({ currentTarget }) => changeWatch({ prefix: currentTarget.value })}
          />
        </label>
        <button type="submit" class={isOn ? '' : 'main'}>
          {isOn ? 'Stop' : 'Watch'}
        </button>
        {isOn && (
          <button
            type="button"
            aria-pressed={pausedAt !== undefined}
            onClick={() => changeWatch({ pausedAt: pausedAt === undefined ? record.total : undefined })}
          >
            Pause
          </button>
        )}
      </form>
      <div role="alert">
        {problem !== undefined && (
          <p class={isOn ? 'finding warning' : 'failure'}>
            {isOn ? 'The watch is waiting to continue' : 'The watch stopped'}: {problem}.
          </p>
        )}
        {record.gaps.map(({ first, last }) => (
          <p key={first} class="finding warning">
            Events of revisions {count(first)} to {count(last)} may be missing, because they were compacted before the
            watch could read them.
          </p>
        ))}
      </div>
      <Events {...state} />
    </>
  );
}

function Events({ run, record: { events, total, revision }, rate, pausedAt }: WatchState): VNode {
  const dropped = total - events.length;
  // The page holds the events [start, end), counted from the start of the watch.
  const end = Math.max(pausedAt ?? total, dropped === 0 ? 0 : dropped + 1);
  const start = Math.max(dropped, end - pageSize);
  const waiting = revision === undefined ? 'Starting…' : 'No events yet.';
  return (
    <section>
      <p class="summary">
        {counted(total, 'event')}, {count(rate)}/s
        {end - start < total && end > start && `; showing ${count(start + 1)} to ${count(end)}`}
        {dropped > 0 && `; only the latest ${count(events.length)} are kept`}
      </p>
      <Table
        label="Events, newest first"
        rows={events.slice(start - dropped, end - dropped).reverse()}
        // Keying by index reuses the rows, which is cheaper than replacing them.
        keyOf={(_, i) => String(i)}
        empty={total > 0 ? 'Paused.' : run === undefined ? 'Start a watch to see changes as they happen.' : waiting}
        columns={[
          { title: 'Revision', isNumber: true, cell: (event) => count(event.revision) },
          { title: 'Event', cell: ({ kind }) => kind },
          {
            title: 'Key',
            cell: ({ key }) => (
              <a href={keyUrl(key)}>
                <Key bytes={key} />
              </a>
            ),
          },
          {
            title: 'Value',
            cell: ({ preview, sizeBytes }) => <Key bytes={preview} max={previewBytes} sizeBytes={sizeBytes} />,
          },
        ]}
      />
      {end - start < total && (
        <p class="pages spaced">
          <button
            type="button"
            disabled={end === total}
            onClick={() => changeWatch({ pausedAt: end + pageSize < total ? end + pageSize : undefined })}
          >
            Newer
          </button>
          <button type="button" disabled={start === dropped} onClick={() => changeWatch({ pausedAt: start })}>
            Older
          </button>
        </p>
      )}
    </section>
  );
}
