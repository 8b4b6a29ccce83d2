/** Pagination by start key, which stays correct while keys are added and deleted. */
import type { ComponentChildren, VNode } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import type { Page } from '../keys/children.ts';
import type { ByteString } from '../text/bytes.ts';
import { type RequestState, useLiveRequest } from './hooks.ts';

/** The request for the current page. */
export interface PagedRequest<P> extends RequestState<P> {
  /** Start key of the current page; undefined on the first page. */
  readonly from: ByteString | undefined;
  readonly forward: (next: ByteString) => void;
  readonly back: () => void;
}

/** Follows one page of a list, like `useLiveRequest`. If the last page becomes empty, it goes back by one. */
export function usePages<P extends Page<unknown>>(
  read: (from: ByteString | undefined, signal: AbortSignal) => Promise<P>,
  everyMs?: number,
): PagedRequest<P> {
  const [starts, setStarts] = useState<readonly ByteString[]>([]);
  const from = starts.at(-1);
  const request = useLiveRequest((signal) => read(from, signal), [from], everyMs);
  const back = (): void => setStarts(starts.slice(0, -1));
  const isPastEnd = from !== undefined && request.value?.items.length === 0 && request.value.next === undefined;
  useLayoutEffect(() => {
    if (isPastEnd) back();
  }, [isPastEnd]);
  return { ...request, from, forward: (next) => setStarts([...starts, next]), back };
}

interface PagerProps {
  readonly of: PagedRequest<Page<unknown>>;
  /** Describes the position in the list. */
  readonly children?: ComponentChildren;
}

export function Pager({ of: { value, from, forward, back }, children }: PagerProps): VNode | null {
  const next = value?.next;
  if (from === undefined && next === undefined) return null;
  return (
    <p class="pages">
      <button type="button" disabled={from === undefined} onClick={back}>
        Previous
      </button>
      {children}
      <button type="button" disabled={next === undefined} onClick={() => forward(next!)}>
        Next
      </button>
    </p>
  );
}
