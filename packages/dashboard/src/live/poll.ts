/**
 * Polls the member's status and metrics every two seconds while the page is visible, and keeps the
 * last 15 minutes of chart data in memory.
 */
import { call, GatewayError, PageRejectedError } from '../api/gateway.ts';
import type { Member, StatusResponse } from '../api/messages.ts';
import { Metrics } from '../api/metrics.ts';
import { onSession, session } from '../api/session.ts';
import { type RevisionStamp, stampsOf } from '../keys/revision-times.ts';
import type { Snapshot } from './snapshot.ts';
import { type DataPoint, dataPointOf } from './statistics.ts';

export interface Change {
  readonly at: Date;
  /** The leader's ID; undefined if there is no leader. */
  readonly leader: string | undefined;
  readonly term: string;
}

export interface Live {
  readonly latest: Snapshot | undefined;
  /** Set while polls fail, with the time of the first failure and the latest error. */
  readonly outage: { readonly since: Date; readonly reason: string; readonly isRejected: boolean } | undefined;
  readonly points: readonly DataPoint[];
  /** Leader changes observed since the page was opened, newest first. */
  readonly leaders: readonly Change[];
  /** The member's revision timestamps, oldest first. */
  readonly stamps: readonly RevisionStamp[];
}

const everyMs = 2_000;
const stampsEveryMs = 60_000;
export const retentionMs: number = 15 * 60 * 1_000;

let live: Live = { latest: undefined, outage: undefined, points: [], leaders: [], stamps: [] };
const listeners = new Set<() => void>();
const refreshListeners = new Set<() => void>();
let timer: ReturnType<typeof setTimeout> | undefined;
let isPolling = false;
let stampsReadMs = Number.NEGATIVE_INFINITY;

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

/** Checks whether polling is suspended. A {@link refresh} follows when it resumes. */
export function isPaused(): boolean {
  return document.hidden || session().isLoginRequired;
}

/** Calls `listener` at each {@link refresh}. Returns a function that unsubscribes it. */
export function onRefresh(listener: () => void): () => void {
  refreshListeners.add(listener);
  return () => refreshListeners.delete(listener);
}

/**
 * Reads everything on the page again immediately. Call it after each action, also after one that
 * failed, because a failure often means that the page was out of date.
 */
export async function refresh(): Promise<void> {
  if (isPaused()) return;
  for (const listener of refreshListeners) listener();
  await pollStatus();
}

async function pollStatus(): Promise<void> {
  clearTimeout(timer);
  if (isPaused() || isPolling) return;
  isPolling = true;
  try {
    update(...(await Promise.all([poll(), readStamps()])));
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    const isRejected = error instanceof PageRejectedError;
    live = { ...live, outage: { since: live.outage?.since ?? new Date(), reason, isRejected } };
  }
  isPolling = false;
  timer = setTimeout(() => void pollStatus(), everyMs);
  for (const listener of listeners) listener();
}

async function poll(): Promise<Snapshot> {
  const [metrics, membership] = await Promise.all([readMetrics(), readMembership()]);
  return { at: new Date(), metrics, ...membership };
}

async function readMembership(): Promise<Pick<Snapshot, 'status' | 'members'>> {
  const options = { seconds: 5 };
  const status = await call<StatusResponse>('maintenance/status', {}, options);
  if (status.isLearner) return { status, members: [{ ID: status.header.member_id ?? '0', isLearner: true }] };
  // A serializable read also works without a quorum.
  const request = { linearizable: false };
  const { members = [] } = await call<{ members?: readonly Member[] }>('cluster/member/list', request, options);
  return { status, members };
}

/**
 * Reads the revision timestamps at most once a minute, because they are large and change slowly.
 */
async function readStamps(): Promise<readonly RevisionStamp[]> {
  if (performance.now() - stampsReadMs < stampsEveryMs) return live.stamps;
  const stamps = stampsOf(await readMetrics('?past-revisions'));
  stampsReadMs = performance.now();
  return stamps;
}

export async function readMetrics(query = ''): Promise<Metrics> {
  const fail = (): never => {
    throw new GatewayError('this member is not responding', 14);
  };
  const response = await fetch(`metrics${query}`, { signal: AbortSignal.timeout(10_000) }).catch(fail);
  // Without metrics, the page would show no keys and no alarms, and call every peer unreachable.
  if (!response.ok) throw new GatewayError(`/metrics returned HTTP status ${response.status}`, 14);
  return new Metrics(await response.text().catch(fail));
}

function update(latest: Snapshot, stamps: readonly RevisionStamp[]): void {
  const { latest: before, points, leaders } = live;
  const oldest = latest.at.getTime() - retentionMs;
  // Rates are not computed across a gap, during which a restart may have reset the counters.
  const isNext = before !== undefined && latest.at.getTime() - before.at.getTime() < 5 * everyMs;
  const fresh = isNext ? [dataPointOf(latest, before)] : [];
  live = {
    latest,
    outage: undefined,
    points: [...points.filter(({ at }) => at.getTime() > oldest), ...fresh],
    leaders: withLeader(leaders, latest),
    stamps,
  };
}

function withLeader(leaders: readonly Change[], { at, status }: Snapshot): readonly Change[] {
  const { leader, raftTerm: term = '0' } = status;
  const [last] = leaders;
  return last !== undefined && last.leader === leader && last.term === term
    ? leaders
    : [{ at, leader, term }, ...leaders];
}
