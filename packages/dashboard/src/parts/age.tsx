/** Shows the approximate time at which a revision was written. */
import type { VNode } from 'preact';
import { timeOf } from '../keys/past.ts';
import { timeZone } from '../text/format.ts';
import { useLive } from './hooks.ts';

export function Age({ revision }: { readonly revision: number }): VNode | null {
  const { notes } = useLive();
  const time = timeOf(revision, notes, new Date());
  return time === undefined ? null : <span class="quiet"> · {time}</span>;
}

/** Names the browser's time zone. Views render it once, below their timestamps. */
export function TimeZone(): VNode | null {
  const { notes } = useLive();
  return notes.length === 0 ? null : <p class="quiet">Time zone: {timeZone()}</p>;
}
