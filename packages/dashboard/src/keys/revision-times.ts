/**
 * Maps revisions to wall-clock times. The store has no timestamps, but each member records its
 * latest revision every 30 seconds and thins out these records as they age.
 */
import type { Metrics } from '../api/metrics.ts';
import { moment, period, roughly } from '../text/format.ts';

/** The latest revision at a point in time. */
export interface RevisionStamp {
  readonly at: Date;
  readonly revision: number;
}

/** Parses the response of `/metrics?past-revisions`, oldest first. */
export function stampsOf(metrics: Metrics): readonly RevisionStamp[] {
  return metrics
    .all('quorate_noted_revision')
    .map(({ labels, value }) => ({ at: new Date(labels['time'] ?? 0), revision: value }));
}

/** Timestamps that are at most this far apart are shown as a single time. */
const closeMs = 90_000;

/** Describes when a revision was written, as the interval between the surrounding timestamps. */
export function timeOf(revision: number, stamps: readonly RevisionStamp[], now: Date): string | undefined {
  const before = stamps.findLast((stamp) => stamp.revision < revision);
  const after = stamps.find((stamp) => stamp.revision >= revision);
  if (after === undefined) return before && `after ${moment(before.at, now)}`;
  if (before === undefined) return `before ${moment(after.at, now)} (more than ${ago(after.at, now)})`;
  const middle = new Date((before.at.getTime() + after.at.getTime()) / 2);
  const isClose = after.at.getTime() - before.at.getTime() <= closeMs;
  const when = isClose ? `about ${moment(middle, now)}` : `between ${period(before.at, after.at, now)}`;
  return `${when} (${ago(middle, now)})`;
}

function ago(then: Date, now: Date): string {
  return `${roughly((now.getTime() - then.getTime()) / 1_000)} ago`;
}

/** Returns the latest revision at `time`, or at the last recorded time before it. */
export function stateAt(time: Date, stamps: readonly RevisionStamp[]): RevisionStamp | undefined {
  const before = stamps.findLast(({ at }) => at <= time);
  const after = stamps.find(({ at }) => at > time);
  return before !== undefined && before.revision === after?.revision ? { ...before, at: time } : before;
}

/** Returns the timestamps whose revisions have not been compacted. */
export function readable(stamps: readonly RevisionStamp[], compacted: number): readonly RevisionStamp[] {
  return stamps.filter(({ revision }) => revision > 0 && revision >= compacted);
}

const minuteS = 60;
const hourS = 60 * minuteS;
const dayS = 24 * hourS;
/** The ages offered in the "As of" menu, in seconds. */
const ages = [10 * minuteS, ...[1, 2, 4, 8, 12].map((h) => h * hourS), ...[1, 2, 3, 5, 7].map((d) => d * dayS)];

export interface Choice {
  /** The menu label, such as `1 h ago (04:53)`. */
  readonly text: string;
  readonly state: RevisionStamp;
}

export function choicesOf(stamps: readonly RevisionStamp[], now: Date): readonly Choice[] {
  return ages.flatMap((age) => {
    const state = stateAt(new Date(now.getTime() - 1_000 * age), stamps);
    return state === undefined ? [] : [{ text: `${roughly(age)} ago (${moment(state.at, now)})`, state }];
  });
}
