/** The Collections view: an overview of a namespace, or the indexes and records of one collection. */
import { rootsOf } from '@quorate/recipes/browser';
import type { VNode } from 'preact';
import { isDenied } from '../api/gateway.ts';
import { useLiveRequest, useRequest, useSession } from '../components/hooks.ts';
import { type Column, Loaded, Section, Table, Tag } from '../components/layout.tsx';
import { Pager, usePages } from '../components/pager.tsx';
import { Key, Text } from '../components/text.tsx';
import { CollectionLocation, type CollectionSummary, readCollection, readCollections } from '../keys/collections.ts';
import type { Query } from '../route.ts';
import { type ByteString, toLossyText } from '../text/bytes.ts';
import { count, counted } from '../text/format.ts';
import { indexText, pollMs, Records } from './collection-records.tsx';
import { collectionsUrl, collectionUrl } from './collection-url.ts';
import { NamespaceSearch } from './namespace-search.tsx';
import { ownRanges } from './permissions.ts';

export function CollectionsView({ query }: { readonly query: Query }): VNode {
  const { namespace = '', collection: name = '' } = query;
  return (
    <div key={collectionsUrl(namespace, name)}>
      {name === '' ? (
        <Overview namespace={namespace} />
      ) : (
        <Detail collection={new CollectionLocation(namespace, toLossyText(name))} query={query} />
      )}
    </div>
  );
}

function Overview({ namespace }: { readonly namespace: ByteString }): VNode {
  const request = usePages((from, signal) => readCollections(namespace, from, signal), pollMs);
  return (
    <>
      <NamespaceSearch kind="Collection" namespace={namespace} urlOf={collectionsUrl} />
      {isDenied(request.error) ? (
        <Readable />
      ) : (
        <Loaded of={request}>
          {({ items }) => (
            <section>
              <Table
                label="Collections"
                rows={items}
                keyOf={({ collection }) => collection.keys.name}
                columns={columns}
                empty={`There are no collections ${namespace === '' ? 'outside of namespaces' : 'in this namespace'}.`}
              />
              <Pager of={request} />
            </section>
          )}
        </Loaded>
      )}
    </>
  );
}

const columns: readonly Column<CollectionSummary>[] = [
  {
    title: 'Name',
    cell: ({ collection }) => (
      <a href={collectionUrl(collection.absolute(collection.keys.prefix))}>
        <Text text={collection.keys.name} />
      </a>
    ),
  },
  { title: 'Records', isNumber: true, cell: ({ records }) => count(records) },
  { title: 'Indexes', cell: (summary) => <Indexes {...summary} /> },
];

/** Links to the collections that the user's permissions name. */
function Readable(): VNode {
  const { user = '' } = useSession();
  const ranges = useRequest(() => ownRanges(user), [user]);
  return (
    <section>
      <p>
        <Text text={user} /> cannot list these collections. Enter another namespace, or the name of a collection.
      </p>
      <ul class="tree">
        {[...new Set(ranges.value?.flatMap(({ key }) => rootsOf(key)))].map((root) => (
          <li key={root} class="folder">
            <a href={collectionUrl(root)}>
              <Key bytes={root} />
            </a>
          </li>
        ))}
      </ul>
    </section>
  );
}

function Detail({ collection, query }: { readonly collection: CollectionLocation; readonly query: Query }): VNode {
  const request = useLiveRequest((signal) => readCollection(collection, signal), [], pollMs);
  return (
    <>
      <p>
        <a class="up" href={collectionsUrl(collection.namespace)}>
          ← All collections
        </a>
      </p>
      <Loaded of={request}>
        {(summary) => (
          <>
            <Section
              title={<Key bytes={collection.absolute(collection.keys.prefix)} />}
              actions={counted(summary.records, 'record')}
            >
              <Indexes {...summary} />
            </Section>
            <Records summary={summary} query={query} />
          </>
        )}
      </Loaded>
    </>
  );
}

function Indexes({ indexes, problem }: CollectionSummary): VNode {
  if (problem !== undefined) return <Problem text={problem} />;
  if (indexes.length === 0) return <span class="muted">No indexes</span>;
  return (
    <ul class="plain indexes" aria-label="Indexes">
      {indexes.map((index) => (
        <li key={index.id}>
          <Text text={indexText(index)} /> <IndexState index={index} />
        </li>
      ))}
    </ul>
  );
}

function IndexState({ index }: { readonly index: CollectionSummary['indexes'][number] }): VNode {
  if (index.state === 'failed') {
    const { problem } = index;
    const cause =
      problem.kind === 'duplicate'
        ? `records ${problem.ids.map((id) => JSON.stringify(id)).join(' and ')} have the same value`
        : `record ${JSON.stringify(problem.id)} cannot be indexed, because ${problem.reason}`;
    return <Problem text={`build failed: ${cause}`} />;
  }
  if (index.state === 'ready') return <Tag kind="good">ready</Tag>;
  const { indexed = 0, total } = index.checkpoint ?? {};
  return <Tag kind="warning">building{total !== undefined && `, ${count(indexed)} of ${count(total)}`}</Tag>;
}

function Problem({ text }: { readonly text: string }): VNode {
  return (
    <span class="error-text">
      <Text text={text} />
    </span>
  );
}
