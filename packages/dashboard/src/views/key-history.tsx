/** The history of a key, newest first, with a diff for each version. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { type Change, type History, historyOf } from '../keys/history.ts';
import type { Version } from '../keys/version.ts';
import { Age, TimeZone } from '../parts/age.tsx';
import { useAnswer, useLive } from '../parts/hooks.ts';
import { Answer } from '../parts/layout.tsx';
import { Pieces } from '../parts/text.tsx';
import { type ByteString, toText } from '../text/bytes.ts';
import { type DifferenceLine, difference, withoutFar } from '../text/difference.ts';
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
  const history = useAnswer((signal) => historyOf(name, Math.max(0, compacted), signal), [name, newest]);
  return <Answer of={history}>{(found) => <Changes history={found} />}</Answer>;
}

const shownFirst = 20;

function Changes({ history }: { readonly history: History }): VNode {
  const { changes, compacted, isCut } = history;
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
      <p class="quiet">
        {isCut && `Showing only the last ${counted(changes.length, 'version')}. `}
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
        <Age revision={revision} />
      </h3>
      {version !== undefined && !isSame && (
        <>
          {old === undefined || isWhole ? (
            <Value bytes={version.value} />
          ) : (
            <Difference before={old.value} after={version.value} />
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

function Difference({ before, after }: { readonly before: ByteString; readonly after: ByteString }): VNode {
  const lines = withoutFar(difference(linesOf(before), linesOf(after)));
  return (
    <div class="difference">
      {lines.map((line, i) =>
        typeof line === 'number' ? (
          <p key={i} class="quiet">
            {counted(line, 'unchanged line')}
          </p>
        ) : (
          <Line key={i} line={line} />
        ),
      )}
    </div>
  );
}

function Line({ line: { kind, text } }: { readonly line: DifferenceLine }): VNode {
  return (
    <p class={kind}>
      <span aria-hidden="true">{signs[kind]}</span>
      <bdi>
        <span class="unseen">{words[kind]}</span>
        <Pieces pieces={piecesOf(text.slice(0, lineMax), true)} />
        {text.length > lineMax && <span class="quiet">… {counted(text.length, 'character')}</span>}
      </bdi>
    </p>
  );
}

/** Prepares a value for diffing: JSON is indented, and binary data becomes a hex dump. */
function linesOf(bytes: ByteString): string {
  const text = toText(bytes);
  return text === undefined ? hexLines(bytes) : (indented(text) ?? text);
}
