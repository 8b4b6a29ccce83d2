/** The view of locks and elections, with their holders, leaders and waiters. */
import type { VNode } from 'preact';
import { idText } from '../api/messages.ts';
import { type Contender, isElection, isProgram, leaseIds, type Queue, queuesOf, readLeases } from '../keys/leases.ts';
import { ActionButton } from '../parts/action.tsx';
import { Age, TimeZone } from '../parts/age.tsx';
import { useAnswer, useRepeated } from '../parts/hooks.ts';
import { Answer, Tag } from '../parts/layout.tsx';
import { Key } from '../parts/text.tsx';
import { count, counted, span } from '../text/format.ts';
import { keyAddress } from './key-address.ts';
import { revocation } from './lease-actions.tsx';

/** Maximum number of leases to inspect. A cluster may have a million. */
const leasesMax = 1_000;
const everyMs = 5_000;
/** Maximum number of other keys listed for a contender. */
const listedMax = 5;

interface Found {
  readonly queues: readonly Queue[];
  readonly leases: number;
}

export function LocksView(): VNode {
  const found = useAnswer(find, []);
  useRepeated(everyMs, found);
  return (
    <>
      <p class="lead">
        Locks and leadership are granted in request order. They are held until the holder releases them or its lease
        expires.
      </p>
      <Answer of={found}>
        {({ queues, leases }) => (
          <>
            {queues.length === 0 && <p class="empty">There are no held locks or active elections.</p>}
            {queues.map((queue) => (
              <QueueSection key={queue.name} queue={queue} onDone={found.reload} />
            ))}
            {queues.some(isNameless) && (
              <p class="quiet">To identify an unnamed client, search your application logs for its lease ID.</p>
            )}
            {queues.length > 0 && <TimeZone />}
            {leases > leasesMax && (
              <p class="quiet">
                Only {count(leasesMax)} of {counted(leases, 'lease')} were inspected.
              </p>
            )}
          </>
        )}
      </Answer>
    </>
  );
}

async function find(signal: AbortSignal): Promise<Found> {
  const ids = await leaseIds(signal);
  return { queues: await queuesOf(await readLeases(ids.slice(0, leasesMax), signal), signal), leases: ids.length };
}

/** Checks for contenders from other etcd clients, which store no name in a lock. */
function isNameless({ contenders }: Queue): boolean {
  return contenders.some(({ version }) => version.value === '');
}

function QueueSection({ queue, onDone }: { readonly queue: Queue; readonly onDone: () => void }): VNode {
  const { name, contenders } = queue;
  const isLed = isElection(queue);
  return (
    <section class="queue">
      <header>
        <h2>
          <Key bytes={name} />
        </h2>
        <span class="quiet">
          {isLed ? 'election' : 'lock'}, {contenders.length === 1 ? 'no waiters' : `${contenders.length - 1} waiting`}
        </span>
      </header>
      <ol class="contenders">
        {contenders.map((contender, i) => (
          <li key={contender.version.key}>
            <ContenderFacts contender={contender} place={i} isLed={isLed} onDone={onDone} />
          </li>
        ))}
      </ol>
    </section>
  );
}

interface FactsProps {
  readonly contender: Contender;
  /** Position in the wait queue; 0 for the holder. */
  readonly place: number;
  /** True for an election, false for a lock. */
  readonly isLed: boolean;
  readonly onDone: () => void;
}

function ContenderFacts({ contender, place, isLed, onDone }: FactsProps): VNode {
  const { version, lease, others } = contender;
  const state = isLed ? 'leader' : 'holder';
  return (
    <>
      <Tag kind={place === 0 ? 'good' : 'plain'}>{place === 0 ? state : `waiting, #${place}`}</Tag>
      <div>
        {version.value !== '' && (
          <div>
            {isProgram(version.value) && 'Host '}
            <b>
              <Key bytes={version.value} />
            </b>
          </div>
        )}
        <Others keys={others} />
        <div>
          Lease <code>{idText(version.lease)}</code>
          {lease !== undefined && <span class="quiet">, expires in {span(lease.left)} unless renewed</span>}
        </div>
        <div class="quiet">
          Requested at revision {count(version.created)}
          <Age revision={version.created} />, with key{' '}
          <a href={keyAddress(version.key)}>
            <Key bytes={version.key} />
          </a>
        </div>
      </div>
      {lease !== undefined && <ActionButton action={revocation(lease)} onDone={onDone} isSmall />}
    </>
  );
}

/** Lists the other keys on a contender's lease, which help to identify the client. */
function Others({ keys }: { readonly keys: Contender['others'] }): VNode | null {
  if (keys.length === 0) return null;
  return (
    <div>
      Other keys on this lease:{' '}
      {keys.slice(0, listedMax).map((key, i) => (
        <span key={key}>
          {i > 0 && ', '}
          <a href={keyAddress(key)}>
            <Key bytes={key} />
          </a>
        </span>
      ))}
      {keys.length > listedMax && ` and ${counted(keys.length - listedMax, 'more key')}`}
    </div>
  );
}
