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
  leaseIds,
  queuesMax,
  readLeases,
  type WaitQueue,
  waitQueuesOf,
} from '../keys/leases.ts';
import { count, counted, span } from '../text/format.ts';
import { keyUrl } from './key-url.ts';
import { eviction, revocation } from './lease-actions.tsx';

/** Maximum number of leases to inspect. A cluster may have a million. */
const leasesMax = 1_000;
const everyMs = 5_000;
/** Maximum number of other keys listed for a contender. */
const listedMax = 5;

interface Found {
  readonly queues: readonly WaitQueue[];
  readonly leases: number;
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
        {({ queues, leases }) => (
          <>
            {queues.length === 0 && <p class="empty">There are no held locks or active elections.</p>}
            {queues.map((queue) => (
              <QueueSection key={queue.name} queue={queue} />
            ))}
            {queues.some(hasUnnamedContender) && (
              <p class="muted">To identify an unnamed client, search your application logs for its lease ID.</p>
            )}
            {queues.length > 0 && <TimeZone />}
            {queues.length === queuesMax && <p class="muted">Only the first {count(queuesMax)} names are shown.</p>}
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
  const ids = await leaseIds(signal);
  const leases = await readLeases(ids.slice(0, leasesMax), signal);
  const queues = await waitQueuesOf(leases, (request) => call<RangeResponse>('kv/range', request, { signal }));
  return { queues, leases: ids.length };
}

/** Checks for contenders from other etcd clients, which store no name in a lock. */
function hasUnnamedContender({ contenders }: WaitQueue): boolean {
  return contenders.some(({ version }) => version.value === '');
}

function QueueSection({ queue }: { readonly queue: WaitQueue }): VNode {
  const { name, contenders } = queue;
  const isElectionQueue = isElection(queue);
  return (
    <section class="queue">
      <header>
        <h2>
          <Key bytes={name} />
        </h2>
        <span class="muted">
          {isElectionQueue ? 'election' : 'lock'},{' '}
          {contenders.length === 1 ? 'no waiters' : `${contenders.length - 1} waiting`}
        </span>
      </header>
      <ol class="contenders">
        {contenders.map((contender, i) => (
          <li key={contender.version.key}>
            <ContenderDetails contender={contender} position={i} isElectionQueue={isElectionQueue} />
          </li>
        ))}
      </ol>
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
  const { version, lease, others, sharesLease } = contender;
  const state = isElectionQueue ? 'leader' : 'holder';
  return (
    <>
      <Tag kind={position === 0 ? 'good' : 'plain'}>{position === 0 ? state : `waiting, #${position}`}</Tag>
      <div>
        {version.value !== '' && (
          <div>
            {isProcessName(version.value) && 'Host '}
            <b>
              <Key bytes={version.value} />
            </b>
          </div>
        )}
        <OtherKeys keys={others} />
        <div>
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
      {lease !== undefined && <ActionButton action={revocation(lease)} isSmall />}
    </>
  );
}

/** Lists the other keys on a contender's lease, which help to identify the client. */
function OtherKeys({ keys }: { readonly keys: Contender['others'] }): VNode | null {
  if (keys.length === 0) return null;
  return (
    <div>
      Other keys on this lease:{' '}
      {keys.slice(0, listedMax).map((key, i) => (
        <span key={key}>
          {i > 0 && ', '}
          <a href={keyUrl(key)}>
            <Key bytes={key} />
          </a>
        </span>
      ))}
      {keys.length > listedMax && ` and ${counted(keys.length - listedMax, 'more key')}`}
    </div>
  );
}
