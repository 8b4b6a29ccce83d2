/** The Leases view: a paginated list of leases with their TTLs and keys. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { idText } from '../api/messages.ts';
import { ActionButton } from '../components/action.tsx';
import { useLiveRequest } from '../components/hooks.ts';
import { Loaded, Table, Tag } from '../components/layout.tsx';
import { Key } from '../components/text.tsx';
import { type Lease, leaseIds, readLeases } from '../keys/leases.ts';
import { count, counted, span } from '../text/format.ts';
import { keyUrl } from './key-url.ts';
import { revocation } from './lease-actions.tsx';

const pageSize = 50;

interface LeasesProps {
  /** The lease ID from the URL. That lease is listed first. */
  readonly selected: string | undefined;
}

export function LeasesView({ selected }: LeasesProps): VNode {
  const [from, setFrom] = useState(0);
  const found = useLiveRequest(
    async (signal) => {
      const all = await leaseIds(signal);
      const ids = all.toSorted((a, b) => Number(b === selected) - Number(a === selected));
      return { total: ids.length, leases: await readLeases(ids.slice(from, from + pageSize), signal) };
    },
    [from, selected],
    5_000,
  );
  return (
    <>
      <p class="lead">
        Keys attached to a lease are deleted when it expires or is revoked. Clients keep their leases alive while they
        run.
      </p>
      <Loaded of={found}>
        {({ total, leases }) => (
          <section>
            <Table
              label="Leases"
              rows={leases}
              keyOf={({ id }) => id}
              empty="There are no leases."
              columns={[
                {
                  title: 'Lease',
                  cell: ({ id }) => (
                    <>
                      <code>{idText(id)}</code> {id === selected && <Tag>selected</Tag>}
                    </>
                  ),
                },
                { title: 'Expires in', isNumber: true, cell: ({ left }) => span(Math.max(0, left)) },
                { title: 'Granted TTL', isNumber: true, cell: ({ granted }) => span(granted) },
                { title: 'Keys', cell: (lease) => <Keys lease={lease} /> },
                {
                  title: 'Actions',
                  cell: (lease) => <ActionButton action={revocation(lease)} isSmall />,
                },
              ]}
            />
            {total > pageSize && (
              <p class="pages">
                <button type="button" disabled={from === 0} onClick={() => setFrom(from - pageSize)}>
                  Previous
                </button>
                <span>
                  {count(from + 1)} to {count(Math.min(from + pageSize, total))} of {counted(total, 'lease')}
                </span>
                <button type="button" disabled={from + pageSize >= total} onClick={() => setFrom(from + pageSize)}>
                  Next
                </button>
              </p>
            )}
          </section>
        )}
      </Loaded>
    </>
  );
}

function Keys({ lease: { keys } }: { readonly lease: Lease }): VNode {
  const shown = keys.slice(0, 3);
  return (
    <>
      {keys.length === 0 && <span class="muted">none</span>}
      {shown.map((key) => (
        <div key={key}>
          <a href={keyUrl(key)}>
            <Key bytes={key} />
          </a>
        </div>
      ))}
      {keys.length > shown.length && <span class="muted">and {counted(keys.length - shown.length, 'more key')}</span>}
    </>
  );
}
