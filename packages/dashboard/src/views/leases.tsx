/** The Leases view: a paginated list of leases with their TTLs and keys. */
import type { VNode } from 'preact';
import { idText } from '../api/messages.ts';
import { ActionButton } from '../components/action.tsx';
import { type Column, Loaded, Table, Tag } from '../components/layout.tsx';
import { Pager, usePages } from '../components/pager.tsx';
import type { Page } from '../keys/children.ts';
import { findLeaseId, type Lease, readLeases } from '../keys/leases.ts';
import { urlOf } from '../route.ts';
import { fromText, toLossyText } from '../text/bytes.ts';
import { count, counted, span } from '../text/format.ts';
import { revocation } from './lease-actions.tsx';
import { LeaseKeys } from './lease-keys.tsx';
import { ScopeNote, type VisibleLeases, visibleLeases } from './visible-leases.tsx';

const pageSize = 50;

interface LeasesProps {
  /** The lease ID from the URL, as it was typed. That lease is listed first. */
  readonly selected: string | undefined;
}

interface LeasePage extends Page<Lease>, Pick<VisibleLeases, 'scope'> {
  /** The number of leases on earlier pages, and on all pages. */
  readonly offset: number;
  readonly total: number;
  readonly selectedId: string | undefined;
}

export function LeasesView({ selected }: LeasesProps): VNode {
  return (
    <>
      <p class="lead">
        Keys attached to a lease are deleted when it expires or is revoked. Clients keep their leases alive while they
        run.
      </p>
      <form key={`search ${selected}`} class="search" onSubmit={search}>
        <label>
          Lease ID
          <input name="lease" defaultValue={toLossyText(selected ?? '')} spellcheck={false} autocomplete="off" />
        </label>
        <button type="submit">Find</button>
      </form>
      <LeaseList key={selected} selected={selected} />
    </>
  );
}

function search(event: SubmitEvent): void {
  event.preventDefault();
  const id = String(new FormData(event.currentTarget as HTMLFormElement).get('lease'));
  location.hash = urlOf('leases', { id: fromText(id.trim()) || undefined });
}

function LeaseList({ selected }: LeasesProps): VNode {
  const request = usePages((from, signal) => readPage(selected, from, signal), 5_000);
  return (
    <Loaded of={request}>
      {({ items, offset, total, scope, selectedId }) => (
        <section>
          {selected !== undefined && request.from === undefined && !items.some(({ id }) => id === selectedId) && (
            <p class="muted">The selected lease was not found. It may have expired or been revoked.</p>
          )}
          <Table
            label="Leases"
            rows={items}
            keyOf={({ id }) => id}
            empty={scope === 'all' && total === 0 ? 'There are no leases.' : 'No leases were found.'}
            columns={columnsOf(selectedId)}
          />
          <Pager of={request}>
            <span>
              {count(offset + 1)} to {count(Math.min(offset + pageSize, total))} of {counted(total, 'lease')}
            </span>
          </Pager>
          <ScopeNote scope={scope} />
        </section>
      )}
    </Loaded>
  );
}

async function readPage(
  selected: string | undefined,
  from: string | undefined,
  signal: AbortSignal,
): Promise<LeasePage> {
  const { ids: all, scope } = await visibleLeases(signal);
  const selectedId = selected === undefined ? undefined : findLeaseId(all, selected);
  const others = all.filter((id) => id !== selectedId).sort();
  const ids = selectedId === undefined ? others : [selectedId, ...others];
  const offset = from === undefined ? 0 : ids.length - others.filter((id) => id >= from).length;
  const items = await readLeases(ids.slice(offset, offset + pageSize), signal);
  return { items, next: ids[offset + pageSize], offset, total: ids.length, scope, selectedId };
}

const columnsOf = (selected: string | undefined): readonly Column<Lease>[] => [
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
  {
    title: 'Keys',
    cell: ({ keys }) => {
      if (keys === undefined) return <span class="muted">includes keys that you cannot read</span>;
      return keys.length === 0 ? <span class="muted">none</span> : <LeaseKeys keys={keys} first={3} />;
    },
  },
  { title: 'Actions', cell: ({ id }) => <ActionButton action={revocation(id)} isSmall /> },
];
