/**
 * Polls the member's status and metrics every two seconds while the page is visible, and keeps the
 * last 15 minutes of chart data in memory.
 */
import { call, GatewayError } from '../api/gateway.ts';
import type { Member, StatusAnswer } from '../api/messages.ts';
import { Metrics } from '../api/metrics.ts';
import { onSession, session } from '../api/session.ts';
import { type Note, notesOf } from '../keys/past.ts';
import { figuresOf, type Moment } from './figures.ts';

/** The result of one poll. */
export interface Snapshot {
  readonly at: Date;
  readonly metrics: Metrics;
  readonly status: StatusAnswer;
  readonly members: readonly Member[];
}

export interface Change {
  readonly at: Date;
  /** The leader's ID; undefined if there is no leader. */
  readonly leader: string | undefined;
  readonly term: string;
}

export interface Live {
  readonly latest: Snapshot | undefined;
  /** Set while polls fail, with the time of the first failure and the latest error. */
  readonly outage: { readonly since: Date; readonly reason: string } | undefined;
  readonly moments: readonly Moment[];
  /** Leader changes observed since the page was opened, newest first. */
  readonly leaders: readonly Change[];
  /** The member's revision timestamps, oldest first. */
  readonly notes: readonly Note[];
}

const everyMs = 2_000;
const notesEveryMs = 60_000;
export const keptMs: number = 15 * 60 * 1_000;

let live: Live = { latest: undefined, outage: undefined, moments: [], leaders: [], notes: [] };
const listeners = new Set<() => void>();
let timer: ReturnType<typeof setTimeout> | undefined;
let isAsking = false;
let notesAskedMs = Number.NEGATIVE_INFINITY;

export function current(): Live {
  return live;
}

/** Calls `listener` after each change. Returns a function that unsubscribes it. */
export function onLive(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

/** Starts polling, which pauses while the page is hidden. */
export function startPolling(): void {
  document.addEventListener('visibilitychange', () => void refresh());
  onSession(() => void refresh());
  void refresh();
}

/** Polls immediately instead of waiting for the timer. */
export async function refresh(): Promise<void> {
  clearTimeout(timer);
  if (document.hidden || isAsking || session().isNeeded) return;
  isAsking = true;
  try {
    update(...(await Promise.all([ask(), readNotes()])));
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    live = { ...live, outage: { since: live.outage?.since ?? new Date(), reason } };
  }
  isAsking = false;
  timer = setTimeout(() => void refresh(), everyMs);
  for (const listener of listeners) listener();
}

async function ask(): Promise<Snapshot> {
  const [metrics, status, { members = [] }] = await Promise.all([
    readMetrics(),
    call<StatusAnswer>('maintenance/status', {}, { seconds: 5 }),
    // A serializable read also works without a quorum.
    call<{ members?: readonly Member[] }>('cluster/member/list', { linearizable: false }, { seconds: 5 }),
  ]);
  return { at: new Date(), metrics, status, members };
}

/**
 * Reads the revision timestamps at most once a minute, because they are large and change slowly.
 */
async function readNotes(): Promise<readonly Note[]> {
  if (performance.now() - notesAskedMs < notesEveryMs) return live.notes;
  const notes = notesOf(await readMetrics('?past-revisions'));
  notesAskedMs = performance.now();
  return notes;
}

async function readMetrics(query = ''): Promise<Metrics> {
  try {
    const response = await fetch(`metrics${query}`, { signal: AbortSignal.timeout(10_000) });
    return new Metrics(response.ok ? await response.text() : '');
  } catch {
    throw new GatewayError('this member is not responding', 14);
  }
}

function update(latest: Snapshot, notes: readonly Note[]): void {
  const { latest: before, moments, leaders } = live;
  const oldest = latest.at.getTime() - keptMs;
  // Rates are not computed across a gap, during which a restart may have reset the counters.
  const isNext = before !== undefined && latest.at.getTime() - before.at.getTime() < 5 * everyMs;
  const fresh = isNext ? [figuresOf(latest, before)] : [];
  live = {
    latest,
    outage: undefined,
    moments: [...moments.filter(({ at }) => at.getTime() > oldest), ...fresh],
    leaders: withLeader(leaders, latest),
    notes,
  };
}

function withLeader(leaders: readonly Change[], { at, status }: Snapshot): readonly Change[] {
  const { leader, raftTerm: term = '0' } = status;
  const [last] = leaders;
  return last !== undefined && last.leader === leader && last.term === term
    ? leaders
    : [{ at, leader, term }, ...leaders];
}
