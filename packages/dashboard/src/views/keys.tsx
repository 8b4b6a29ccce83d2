/** The Keys view: a tree of keys next to the details of the selected key. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { isDenied, rangeReader } from '../api/gateway.ts';
import { type Action, ActionButton } from '../components/action.tsx';
import { useLiveRequest, useRequest, useSession } from '../components/hooks.ts';
import { useKept } from '../components/kept.ts';
import { Loaded } from '../components/layout.tsx';
import { Key, Text } from '../components/text.tsx';
import { type Child, firstChildrenOf } from '../keys/children.ts';
import { countPrefix, deletePrefix, writeKey } from '../keys/version.ts';
import type { Query } from '../route.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';
import { counted } from '../text/format.ts';
import { commandLine } from '../text/shell.ts';
import { KeyDetail } from './key-detail.tsx';
import { KeySearch } from './key-search.tsx';
import { filterOf, type KeyFilter, keysUrl, keyUrl, revisionOf } from './key-url.ts';
import { ownRanges } from './permissions.ts';
import { drafts } from './value-editor.tsx';
import { OwnerNote, useWriteAccess } from './write-access.tsx';

const pageSize = 200;

export function KeysView({ query }: { readonly query: Query }): VNode {
  const { key } = query;
  const filter = filterOf(query);
  const { prefix, separator, at } = filter;
  return (
    <>
      <KeySearch {...filter} selected={key} />
      <Drafts selected={at === '' ? key : undefined} />
      <div class={`keys ${key === undefined ? '' : 'selected'}`}>
        <Listing key={`${prefix}\0${separator}\0${at}`} {...filter} selected={key} />
        {key !== undefined && <KeyDetail key={`${key}\0${at}`} name={key} at={at} back={keysUrl(filter)} />}
      </div>
    </>
  );
}

interface ListingProps extends KeyFilter {
  readonly selected: ByteString | undefined;
}

function Listing({ prefix, separator, at, selected }: ListingProps): VNode {
  const [limit, setLimit] = useState(pageSize);
  const revision = revisionOf(at);
  const first = useLiveRequest(
    (signal) => firstChildrenOf({ prefix, separator, revision }, limit, rangeReader(signal)),
    [],
  );
  const total = useLiveRequest((signal) => countPrefix(prefix, revision, signal), []);
  const { isPermitted, isOffered, owner } = useWriteAccess({ path: prefix, isPrefix: true });
  if (isDenied(first.error)) return <Allowed separator={separator} />;
  return (
    <section class="listing" aria-label="Keys">
      <Path {...{ prefix, separator, at }} />
      <p class="summary">
        <span role="status">{total.value !== undefined && counted(total.value, 'key')}</span>
        <span class="actions">{at === '' && isPermitted && <ActionButton action={creation(prefix)} isSmall />}</span>
      </p>
      <OwnerNote owner={owner} />
      <Loaded of={first}>
        {({ list, next }) => {
          const base = baseOf(prefix, separator);
          const showMore = (): void => {
            setLimit(list.length + pageSize);
            first.reload();
          };
          return (
            <>
              {list.length === 0 && (
                <p class="empty">No keys {at === '' ? 'have this prefix' : 'had this prefix at that time'}.</p>
              )}
              {prefix !== '' && list[0]?.path !== prefix && <Lookup {...{ prefix, separator, at }} />}
              <ul class="tree">
                {list.map((child) => (
                  <Entry
                    key={child.path}
                    {...{ child, base, prefix, separator, at }}
                    isSelected={child.path === selected}
                  />
                ))}
              </ul>
              {next !== undefined && (
                <button type="button" onClick={showMore}>
                  Show more
                </button>
              )}
            </>
          );
        }}
      </Loaded>
      {at === '' && isOffered && prefix !== '' && (total.value ?? 0) > 0 && (
        <p class="spaced">
          <ActionButton
            action={deletion(prefix, total.value ?? 0)}
            onDone={() => {
              // The selected key may have been deleted.
              location.hash = keysUrl({ prefix, separator, at });
            }}
            isSmall
          />
        </p>
      )}
    </section>
  );
}

/** Links to the prefix as a key, because a deleted key still has a history. */
function Lookup({ prefix, separator, at }: KeyFilter): VNode {
  return (
    <p class="hint lookup">
      <a href={keysUrl({ prefix, separator, at }, prefix)}>Look up a deleted key with exactly this name</a>
    </p>
  );
}

/** Links to the keys with unsaved edits, other than the one that is open. */
function Drafts({ selected }: { readonly selected: ByteString | undefined }): VNode {
  const keys = [...useKept(drafts).keys()].filter((key) => key !== selected);
  return (
    <>
      {keys.map((key) => (
        <p key={key} class="finding warning">
          You have an unsaved edit of{' '}
          <a href={keyUrl(key)}>
            <Key bytes={key} />
          </a>
          .
        </p>
      ))}
    </>
  );
}

/**
 * Returns the length of the prefix up to its last separator. The list omits that part of each key.
 */
function baseOf(prefix: ByteString, separator: ByteString): number {
  const at = separator === '' ? -1 : prefix.lastIndexOf(separator);
  return at === -1 ? 0 : at + separator.length;
}

function Path({ prefix, separator, at }: KeyFilter): VNode {
  const ends: number[] = [];
  for (let at = prefix.indexOf(separator); separator !== '' && at !== -1; ) {
    ends.push(at + separator.length);
    at = prefix.indexOf(separator, at + separator.length);
  }
  const rest = prefix.slice(ends.at(-1) ?? 0);
  return (
    <nav class="path" aria-label="Path">
      <a href={keysUrl({ prefix: '', separator, at })}>all keys</a>
      {ends.map((end, i) => (
        <a key={end} href={keysUrl({ prefix: prefix.slice(0, end), separator, at })}>
          <Key bytes={prefix.slice(ends[i - 1] ?? 0, end)} />
        </a>
      ))}
      {rest !== '' && (
        <span>
          <Key bytes={rest} />…
        </span>
      )}
    </nav>
  );
}

interface EntryProps extends KeyFilter {
  readonly child: Child;
  readonly base: number;
  readonly isSelected: boolean;
}

function Entry({ child: { path, isFolder }, base, prefix, separator, at, isSelected }: EntryProps): VNode {
  const url = isFolder ? keysUrl({ prefix: path, separator, at }) : keysUrl({ prefix, separator, at }, path);
  return (
    <li class={isFolder ? 'folder' : ''}>
      <a href={url} aria-current={isSelected ? 'true' : undefined}>
        <Key bytes={path.slice(base) || path} />
      </a>
    </li>
  );
}

/** Lists the readable ranges for a user who cannot read the requested prefix. */
function Allowed({ separator }: { readonly separator: ByteString }): VNode {
  const { user = '' } = useSession();
  const ranges = useRequest(() => ownRanges(user), [user]);
  return (
    <section class="listing">
      <p>
        <Text text={user ?? ''} /> cannot read all of these keys. Readable ranges:
      </p>
      <Loaded of={ranges}>
        {(list) => (
          <ul class="tree">
            {list.map(({ key, isPrefix }) => (
              <li key={key} class={isPrefix ? 'folder' : ''}>
                <a href={keysUrl({ prefix: key, separator, at: '' }, isPrefix ? undefined : key)}>
                  <Key bytes={key} />
                </a>
              </li>
            ))}
          </ul>
        )}
      </Loaded>
    </section>
  );
}

function creation(prefix: ByteString): Action {
  return {
    title: 'Add key',
    verb: 'Add key',
    fields: [
      { name: 'key', label: 'Key', value: toText(prefix) ?? '' },
      { name: 'value', label: 'Value', kind: 'lines', isOptional: true },
    ],
    effect: () => <p>An existing key is not overwritten.</p>,
    run: async ({ key = '', value = '' }) => {
      await writeKey(fromText(key), fromText(value), 0);
      return `Added ${key}.`;
    },
  };
}

function deletion(prefix: ByteString, amount: number): Action {
  return {
    title: `Delete ${counted(amount, 'key')}`,
    verb: `Delete ${counted(amount, 'key')}`,
    isDestructive: true,
    effect: () => (
      <p>
        This deletes all keys with the prefix <Key bytes={prefix} />, including any added since they were counted. Their
        values remain in the history until the next compaction.
      </p>
    ),
    command: () => commandLine('kvctl del --prefix', prefix),
    run: async () => `${counted(await deletePrefix(prefix), 'key')} deleted.`,
  };
}
