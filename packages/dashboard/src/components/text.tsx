/**
 * Renders stored data as text, never as markup. Invisible characters are marked, and long values
 * are truncated until the user expands them.
 */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { ByteString } from '../text/bytes.ts';
import { count, counted } from '../text/format.ts';
import { byteBoundary, type Piece, piecesOf, piecesOfBytes, textBoundary } from '../text/visible.ts';

interface KeyProps {
  readonly bytes: ByteString;
  readonly max?: number;
  /** The full size, if `bytes` is only the start. */
  readonly sizeBytes?: number;
}

/** Renders a key or a name on one line. */
export function Key({ bytes, max = 400, sizeBytes = bytes.length }: KeyProps): VNode {
  return (
    <bdi class="key">
      <Pieces pieces={piecesOfBytes(bytes.slice(0, byteBoundary(bytes, max)), true)} />
      {sizeBytes > max && <span class="muted"> … {counted(sizeBytes, 'byte')}</span>}
    </bdi>
  );
}

/** Renders decoded text on one line, truncated to `max` characters. */
export function Text({ text, max = 400 }: { readonly text: string; readonly max?: number }): VNode {
  return (
    <bdi>
      <Pieces pieces={piecesOf(text.slice(0, textBoundary(text, max)), true)} />
      {text.length > max && <span class="muted"> … {counted(text.length, 'character')}</span>}
    </bdi>
  );
}

/** Renders a command. It wraps only between words, so that it is safe to copy. */
export function Code({ text }: { readonly text: string }): VNode {
  return (
    <code class="words">{text.split(' ').flatMap((word, i) => [i === 0 ? '' : ' ', <span key={i}>{word}</span>])}</code>
  );
}

const shownMax = 8_192;

/** Renders multi-line text in a scrollable box. */
export function LongText({ text, label }: { readonly text: string; readonly label: string }): VNode {
  const [isWhole, setWhole] = useState(false);
  const isTruncated = text.length > shownMax && !isWhole;
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to scroll it */}
      <section class="value" tabIndex={0} aria-label={label}>
        <pre>
          <Pieces pieces={piecesOf(isTruncated ? text.slice(0, textBoundary(text, shownMax)) : text, false)} />
          {isTruncated && '…'}
        </pre>
      </section>
      {isTruncated && (
        <p class="cut">
          Showing the first {count(shownMax)} of {counted(text.length, 'character')}.{' '}
          <button type="button" onClick={() => setWhole(true)}>
            Show all
          </button>
        </p>
      )}
    </>
  );
}

export function Pieces({ pieces }: { readonly pieces: readonly Piece[] }): VNode {
  return (
    <>
      {pieces.map(({ text, mark, title }) =>
        mark === undefined ? (
          text
        ) : (
          <span class="mark" title={title}>
            {mark}
          </span>
        ),
      )}
    </>
  );
}
