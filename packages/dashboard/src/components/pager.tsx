/** Pagination by start key, which stays correct while keys are added and deleted. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { ByteString } from '../text/bytes.ts';

export interface PagerState {
  /** Start key of the current page; undefined on the first page. */
  readonly from: ByteString | undefined;
  readonly forward: (next: ByteString) => void;
  readonly back: () => void;
}

export function usePager(): PagerState {
  const [starts, setStarts] = useState<readonly ByteString[]>([]);
  return {
    from: starts.at(-1),
    forward: (next) => setStarts([...starts, next]),
    back: () => setStarts(starts.slice(0, -1)),
  };
}

interface PagerProps {
  readonly pager: PagerState;
  /** Start key of the next page; undefined on the last page. */
  readonly next: ByteString | undefined;
}

export function Pager({ pager: { from, forward, back }, next }: PagerProps): VNode | null {
  if (from === undefined && next === undefined) return null;
  return (
    <p class="pages">
      <button type="button" disabled={from === undefined} onClick={back}>
        Previous
      </button>
      <button type="button" disabled={next === undefined} onClick={() => forward(next!)}>
        Next
      </button>
    </p>
  );
}
