/**
 * The Watch view: live events under a prefix. Every event is counted, but only the latest are
 * rendered, four times per second.
 */
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { stream } from '../api/gateway.ts';
import type { WatchEvent, WatchResponse } from '../api/messages.ts';
import { useInterval } from '../components/hooks.ts';
import { Table } from '../components/layout.tsx';
import { Key } from '../components/text.tsx';
import { fromBase64, fromText, prefixRange } from '../text/bytes.ts';
import { count, counted } from '../text/format.ts';
import { keyUrl } from './key-url.ts';

const listedMax = 100;
const renderEveryMs = 250;
/** The window over which the event rate is averaged. */
const rateOverMs = 2_000;

/** The received events. Updating this object does not trigger a render. */
interface Seen {
  events: WatchEvent[];
  total: number;
  /** Recent samples of `total`, oldest first. */
  totals: { atMs: number; total: number }[];
}

interface Shown {
  readonly events: readonly WatchEvent[];
  readonly total: number;
  readonly rate: number;
}

const nothing: Shown = { events: [], total: 0, rate: 0 };

export function WatchView(): VNode {
  const [text, setText] = useState('');
  const [prefix, setPrefix] = useState<string>();
  const [isPaused, setPaused] = useState(false);
  const { shown, error } = useEvents(prefix, isPaused);
  const isOn = prefix !== undefined;
  const submit = (event: Event): void => {
    event.preventDefault();
    setPaused(false);
    setPrefix(isOn ? undefined : text);
  };
  return (
    <>
      <form class="search" onSubmit={submit}>
        <label>
          Key prefix to watch
          <input
            value={text}
            disabled={isOn}
            placeholder="all keys"
            spellcheck={false}
            autocomplete="off"
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
        </label>
        <button type="submit" class={isOn ? '' : 'main'}>
          {isOn ? 'Stop' : 'Watch'}
        </button>
        {isOn && (
          <button type="button" aria-pressed={isPaused} onClick={() => setPaused(!isPaused)}>
            Pause
          </button>
        )}
      </form>
      {error !== undefined && (
        <p class="failure" role="alert">
          The watch stopped: {error}.
        </p>
      )}
      <section>
        <p class="summary">
          {counted(shown.total, 'event')}, {count(shown.rate)}/s
          {shown.total > listedMax && `; showing the latest ${listedMax}`}
        </p>
        <Table
          label="Events, newest first"
          rows={shown.events}
          // Keying by index reuses the rows, which is cheaper than replacing them.
          keyOf={(_, i) => String(i)}
          empty={isOn ? 'No events yet.' : 'Start a watch to see changes as they happen.'}
          columns={[
            { title: 'Revision', isNumber: true, cell: ({ kv }) => count(Number(kv.mod_revision)) },
            {
              title: 'Event',
              cell: ({ type, kv }) => (type === 'DELETE' ? 'deleted' : kv.version === '1' ? 'created' : 'modified'),
            },
            {
              title: 'Key',
              cell: ({ kv }) => (
                <a href={keyUrl(fromBase64(kv.key))}>
                  <Key bytes={fromBase64(kv.key)} />
                </a>
              ),
            },
            { title: 'Value', cell: ({ kv }) => <Key bytes={fromBase64(kv.value)} max={120} /> },
          ]}
        />
      </section>
    </>
  );
}

/** Watches `prefix` while it is defined, and returns the events to display. */
function useEvents(prefix: string | undefined, isPaused: boolean): { shown: Shown; error: string | undefined } {
  const seen = useRef<Seen>({ events: [], total: 0, totals: [] });
  const [shown, setShown] = useState(nothing);
  const [error, setError] = useState<string>();
  useEffect(() => {
    if (prefix === undefined) return undefined;
    const controller = new AbortController();
    seen.current = { events: [], total: 0, totals: [] };
    setShown(nothing);
    setError(undefined);
    follow(prefix, seen.current, controller.signal).catch((reason: unknown) => {
      if (!controller.signal.aborted) setError(reason instanceof Error ? reason.message : String(reason));
    });
    return () => controller.abort();
  }, [prefix]);
  useInterval(renderEveryMs, () => {
    const { events, total, totals } = seen.current;
    const atMs = performance.now();
    totals.push({ atMs, total });
    while (totals.length > 2 && totals[0]!.atMs < atMs - rateOverMs) totals.shift();
    const first = totals[0]!;
    const rate =
      prefix === undefined || atMs === first.atMs ? 0 : ((total - first.total) / (atMs - first.atMs)) * 1_000;
    if (total === shown.total && rate === shown.rate) return;
    setShown({ events: isPaused ? shown.events : events.toReversed(), total, rate });
  });
  return { shown, error };
}

async function follow(prefix: string, seen: Seen, signal: AbortSignal): Promise<void> {
  const requests = [{ create_request: prefixRange(fromText(prefix)) }];
  for await (const { canceled, cancel_reason, events = [] } of stream<WatchResponse>('watch', requests, signal)) {
    if (canceled) throw new Error(cancel_reason ?? 'the member canceled it');
    seen.total += events.length;
    seen.events = [...seen.events, ...events.slice(-listedMax)].slice(-listedMax);
  }
  throw new Error('the member closed the connection');
}
