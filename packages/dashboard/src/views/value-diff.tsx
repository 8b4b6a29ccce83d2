/** Shows how two values differ. */
import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { Pieces } from '../components/text.tsx';
import type { ByteString } from '../text/bytes.ts';
import { collapseUnchanged, comparableTexts, type DiffLine, diff } from '../text/diff.ts';
import { counted } from '../text/format.ts';
import { piecesOf, textBoundary } from '../text/visible.ts';

const signs = { same: ' ', removed: '−', added: '+' } as const;
const words = { same: '', removed: 'removed: ', added: 'added: ' } as const;
const lineMax = 2_000;
/** The characters of a long line that are shown before its first difference. */
const contextLength = 100;

export function ValueDiff({ before, after }: { readonly before: ByteString; readonly after: ByteString }): VNode {
  const lines = useMemo(() => collapseUnchanged(diff(...comparableTexts(before, after))), [before, after]);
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

function Line({ line: { kind, text, differsAt } }: { readonly line: DiffLine }): VNode {
  const [isWhole, setWhole] = useState(false);
  const isCut = text.length > lineMax && !isWhole;
  const start = isCut ? textBoundary(text, Math.max(0, differsAt - contextLength)) : 0;
  const end = isCut ? textBoundary(text, start + lineMax) : text.length;
  return (
    <p class={kind}>
      <span aria-hidden="true">{signs[kind]}</span>
      <bdi>
        <span class="visually-hidden">{words[kind]}</span>
        {start > 0 && <span class="muted">…</span>}
        <Pieces pieces={piecesOf(text.slice(start, end), true)} />
        {end < text.length && <span class="muted">…</span>}
        {isCut && ' '}
        {isCut && (
          <button type="button" class="small" onClick={() => setWhole(true)}>
            Show all {counted(text.length, 'character')}
          </button>
        )}
      </bdi>
    </p>
  );
}
