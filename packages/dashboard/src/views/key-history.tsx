/** The history of a key, newest first, with a diff for each version. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useLive, useRequest } from '../components/hooks.ts';
import { Loaded } from '../components/layout.tsx';
import { RevisionTime, TimeZone } from '../components/revision-time.tsx';
import { Pieces } from '../components/text.tsx';
import { type Change, type History, historyOf } from '../keys/history.ts';
import type { Version } from '../keys/version.ts';
import { type ByteString, toText } from '../text/bytes.ts';
import { collapseUnchanged, type DiffLine, diff } from '../text/diff.ts';
import { count, counted, size } from '../text/format.ts';
import { hexLines } from '../text/hex.ts';
import { indented } from '../text/json.ts';
import { piecesOf } from '../text/visible.ts';
import { Value } from './value.tsx';

interface HistoryProps {
  readonly name: ByteString;
  /** The key's latest revision. The history is reloaded when it changes. */
  readonly newest: number | undefined;
}

export function KeyHistory({ name, newest }: HistoryProps): VNode {
  const { latest } = useLive();
  const compacted = latest?.metrics.value('etcd_debugging_mvcc_compact_revision') ?? 0;
  const history = useRequest((signal) => historyOf(name, Math.max(0, compacted), signal), [name, newest]);
  return <Loaded of={history}>{(found) => <Changes history={found} />}</Loaded>;
}

const shownFirst = 20;

function Changes({ history }: { readonly history: History }): VNode {
  const { changes, compacted, isTruncated } = history;
  const [shown, setShown] = useState(shownFirst);
  return (
    <>
      {changes.length === 0 && <p class="empty">This key has no history.</p>}
      <ol class="history">
        {changes.slice(0, shown).map((change, i) => (
          <Entry key={change.revision} change={change} before={changes[i + 1]} isNewest={i === 0} />
        ))}
      </ol>
      {shown < changes.length && (
        <button type="button" onClick={() => setShown(shown + shownFirst)}>
          Show more ({counted(changes.length, 'version')} in total)
        </button>
      )}
      <p class="muted">
        {isTruncated && `Showing only the last ${counted(changes.length, 'version')}. `}
        {compacted > 0 && `History before revision ${count(compacted)} has been compacted.`}
      </p>
      {changes.length > 0 && <TimeZone />}
    </>
  );
}

interface EntryProps {
  readonly change: Change;
  readonly before: Change | undefined;
  readonly isNewest: boolean;
}

function Entry({ change: { revision, version }, before, isNewest }: EntryProps): VNode {
  const [isWhole, setWhole] = useState(false);
  const old = before?.version;
  const isSame = version !== undefined && version.value === old?.value;
  return (
    <li>
      <h3>
        {titleOf(version, old)} at revision {count(revision)}
        {isNewest && version !== undefined && ' (current)'}
        <RevisionTime revision={revision} />
      </h3>
      {version !== undefined && !isSame && (
        <>
          {old === undefined || isWhole ? (
            <Value bytes={version.value} />
          ) : (
            <Diff before={old.value} after={version.value} />
          )}
          {old !== undefined && (
            <button type="button" class="small" aria-pressed={isWhole} onClick={() => setWhole(!isWhole)}>
              Full value ({size(version.value.length)})
            </button>
          )}
        </>
      )}
    </li>
  );
}

function titleOf(version: Version | undefined, old: Version | undefined): string {
  if (version === undefined) return 'Deleted';
  if (version.number === 1) return 'Created';
  if (version.value === old?.value) return 'Rewritten with the same value';
  return old === undefined ? 'Written' : 'Modified';
}

const signs = { same: ' ', removed: '−', added: '+' } as const;
const words = { same: '', removed: 'removed: ', added: 'added: ' } as const;
const lineMax = 2_000;

function Diff({ before, after }: { readonly before: ByteString; readonly after: ByteString }): VNode {
  const lines = collapseUnchanged(diff(linesOf(before), linesOf(after)));
  return (
    <div class="diff">
      {lines.map((line, i) =>
        typeof line === 'number' ? (
          <p key={i} class="muted">
            {counted(line, 'unchanged line')}
          </p>
        ) : (
          <Line key={i} line={line} />
        ),
      )}
    </div>
  );
}

function Line({ line: { kind, text } }: { readonly line: DiffLine }): VNode {
  return (
    <p class={kind}>
      <span aria-hidden="true">{signs[kind]}</span>
      <bdi>
        <span class="visually-hidden">{words[kind]}</span>
        <Pieces pieces={piecesOf(text.slice(0, lineMax), true)} />
        {text.length > lineMax && <span class="muted">… {counted(text.length, 'character')}</span>}
      </bdi>
    </p>
  );
}

/** Prepares a value for diffing: JSON is indented, and binary data becomes a hex dump. */
function linesOf(bytes: ByteString): string {
  const text = toText(bytes);
  return text === undefined ? hexLines(bytes) : (indented(text) ?? text);
}
