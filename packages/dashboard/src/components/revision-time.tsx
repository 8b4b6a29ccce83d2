/** Shows the approximate time at which a revision was written. */
import type { VNode } from 'preact';
import { timeOf } from '../keys/revision-times.ts';
import { timeZone } from '../text/format.ts';
import { useLive } from './hooks.ts';

export function RevisionTime({ revision }: { readonly revision: number }): VNode | null {
  const { stamps } = useLive();
  const time = timeOf(revision, stamps, new Date());
  return time === undefined ? null : <span class="muted"> · {time}</span>;
}

/** Names the browser's time zone. Views render it once, below their timestamps. */
export function TimeZone(): VNode | null {
  const { stamps } = useLive();
  return stamps.length === 0 ? null : <p class="muted">Time zone: {timeZone()}</p>;
}
