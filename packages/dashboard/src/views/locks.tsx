/** The view of locks and elections, with their holders, leaders and waiters. */
import type { VNode } from 'preact';
import { call } from '../api/gateway.ts';
import { idText, type RangeResponse } from '../api/messages.ts';
import { ActionButton } from '../components/action.tsx';
import { useLiveRequest } from '../components/hooks.ts';
import { Loaded, Tag } from '../components/layout.tsx';
import { RevisionTime, TimeZone } from '../components/revision-time.tsx';
import { Key } from '../components/text.tsx';
import {
  type Contender,
  isElection,
  isProcessName,
  queuesMax,
  readLeases,
  type WaitQueue,
  waitQueuesOf,
} from '../keys/leases.ts';
import { count, counted, span } from '../text/format.ts';
import { keyUrl } from './key-url.ts';
import { eviction, revocation } from './lease-actions.tsx';
import { LeaseKeys } from './lease-keys.tsx';
import { ScopeNote, type VisibleLeases, visibleLeases } from './visible-leases.tsx';

/** Maximum number of leases to inspect. A cluster may have a million. */
const leasesMax = 1_000;
const everyMs = 5_000;

interface Found extends Pick<VisibleLeases, 'scope'> {
  readonly queues: readonly WaitQueue[];
  readonly leases: number;
  /** The number of inspected leases with keys that the user cannot read. */
  readonly unreadable: number;
}

export function LocksView(): VNode {
  const found = useLiveRequest(find, [], everyMs);
  return (
    <>
      <p class="lead">
        Locks and leadership are granted in request order. They are held until the holder releases them or its lease
        expires.
      </p>
      <Loaded of={found}>
        {({ queues, leases, unreadable, scope }) => (
          <>
            {queues.length === 0 && <p class="empty">No held locks or active elections were found.</p>}
            {queues.map((queue) => (
              <QueueSection key={queue.name} queue={queue} />
            ))}
            {queues.some(hasUnnamedContender) && (
              <p class="muted">To identify an unnamed client, search your application logs for its lease ID.</p>
            )}
            {queues.length > 0 && <TimeZone />}
            {queues.length === queuesMax && <p class="muted">Only the first {count(queuesMax)} names are shown.</p>}
            <ScopeNote scope={scope} />
            {unreadable > 0 && (
              <p class="muted">
                Locks on {counted(unreadable, 'lease')} may be missing, because you cannot read all of the attached
                keys.
              </p>
            )}
            {leases > leasesMax && (
              <p class="muted">
                Only {count(leasesMax)} of {counted(leases, 'lease')} were inspected.
              </p>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}

async function find(signal: AbortSignal): Promise<Found> {
  const { ids, scope } = await visibleLeases(signal);
  const leases = await readLeases(ids.slice(0, leasesMax), signal);
  const queues = await waitQueuesOf(leases, (request) => call<RangeResponse>('kv/range', request, { signal }));
  return { queues, leases: ids.length, unreadable: leases.filter(({ keys }) => keys === undefined).length, scope };
}

/** Checks for contenders from other etcd clients, which store no name in a lock. */
function hasUnnamedContender({ contenders }: WaitQueue): boolean {
  return contenders.some(({ version }) => version.value === '');
}

function QueueSection({ queue }: { readonly queue: WaitQueue }): VNode {
  const { name, contenders, waiterCount, isLowerBound } = queue;
  const isElectionQueue = isElection(queue);
  return (
    <section class="queue">
      <header>
        <h2>
          <Key bytes={name} />
        </h2>
        <span class="muted">
          {isElectionQueue ? 'election' : 'lock'}, {isLowerBound && 'at least '}
          {waiterCount === 0 && !isLowerBound ? 'no waiters' : `${count(waiterCount)} waiting`}
        </span>
      </header>
      <ol class="contenders">
        {contenders.map((contender, i) => (
          <li key={contender.version.key}>
            <ContenderDetails contender={contender} position={i} isElectionQueue={isElectionQueue} />
          </li>
        ))}
      </ol>
      {waiterCount >= contenders.length && (
        <p class="muted">Only the first {counted(contenders.length - 1, 'waiter')} are listed.</p>
      )}
    </section>
  );
}

interface ContenderProps {
  readonly contender: Contender;
  /** Position in the wait queue; 0 for the holder. */
  readonly position: number;
  /** True for an election, false for a lock. */
  readonly isElectionQueue: boolean;
}

function ContenderDetails({ contender, position, isElectionQueue }: ContenderProps): VNode {
  const { version, lease, others, sharesLease, isForeign } = contender;
  const state = isElectionQueue ? 'leader' : 'holder';
  return (
    <>
      <Tag kind={position === 0 ? 'good' : 'plain'}>{position === 0 ? state : `waiting, #${position}`}</Tag>
      <div>
        {isForeign && <div>Every key under this name counts as a holder, so the waiters are blocked by this one.</div>}
        {version.value !== '' && (
          <div>
            {isProcessName(version.value) && 'Host '}
            <b>
              <Key bytes={version.value} />
            </b>
          </div>
        )}
        {others.length > 0 && (
          <div>
            Other keys on this lease: <LeaseKeys keys={others} first={5} />
          </div>
        )}
        <div hidden={version.lease === '0'}>
          Lease <code>{idText(version.lease)}</code>
          {lease !== undefined && <span class="muted">, expires in {span(lease.left)} unless renewed</span>}
          {sharesLease && <span class="muted">, shared with other holders or waiters</span>}
        </div>
        <div class="muted">
          Requested at revision {count(version.created)}
          <RevisionTime revision={version.created} />, with key{' '}
          <a href={keyUrl(version.key)}>
            <Key bytes={version.key} />
          </a>
        </div>
      </div>
      {sharesLease && <ActionButton action={eviction(version)} isSmall />}
      {lease !== undefined && <ActionButton action={revocation(lease.id)} isSmall />}
    </>
  );
}
