/** The Keys view: a tree of keys next to the details of the selected key. */
import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { isDenied, rangeReader } from '../api/gateway.ts';
import { type Action, ActionButton } from '../components/action.tsx';
import { useLiveRequest, useRequest, useSession } from '../components/hooks.ts';
import { useKept } from '../components/kept.ts';
import { Loaded } from '../components/layout.tsx';
import { Key, Text } from '../components/text.tsx';
import { type Bounds, boundsOf, type Child, firstChildrenOf } from '../keys/children.ts';
import { countKeys, deletePrefix, writeKey } from '../keys/version.ts';
import type { Query } from '../route.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';
import { counted } from '../text/format.ts';
import { commandLine } from '../text/shell.ts';
import { KeyDetail } from './key-detail.tsx';
import { KeySearch } from './key-search.tsx';
import { filterOf, type KeyFilter, keysUrl, keyUrl, revisionOf } from './key-url.ts';
import { type KeyRange, ownRanges } from './permissions.ts';
import { drafts } from './value-editor.tsx';
import { OwnerNote, useWriteAccess } from './write-access.tsx';

const pageSize = 200;

export function KeysView({ query }: { readonly query: Query }): VNode {
  const { key } = query;
  const filter = filterOf(query);
  const url = keysUrl(filter);
  return (
    <>
      <KeySearch {...filter} selected={key} />
      <KeyPanes selected={key} at={filter.at} back={url}>
        <Listing key={url} filter={filter} selected={key} />
      </KeyPanes>
    </>
  );
}

interface PanesProps {
  readonly selected: ByteString | undefined;
  readonly at?: string;
  /** The URL of the list without a selected key. */
  readonly back: string;
  /** A section with the class `listing`. */
  readonly children: ComponentChildren;
}

/** Shows a list next to the details of its selected key. */
export function KeyPanes({ selected, at = '', back, children }: PanesProps): VNode {
  return (
    <>
      <Drafts selected={at === '' ? selected : undefined} />
      <div class={`keys ${selected === undefined ? '' : 'selected'}`}>
        {children}
        {selected !== undefined && <KeyDetail key={`${selected}\0${at}`} name={selected} at={at} back={back} />}
      </div>
    </>
  );
}

interface ListingProps {
  readonly filter: KeyFilter;
  readonly selected: ByteString | undefined;
}

function Listing({ filter, selected }: ListingProps): VNode {
  const { prefix, separator, at, bounds } = filter;
  const [limit, setLimit] = useState(pageSize);
  const revision = revisionOf(at);
  const first = useLiveRequest(
    (signal) => firstChildrenOf({ prefix, separator, revision, bounds }, limit, rangeReader(signal)),
    [],
  );
  const total = useLiveRequest((signal) => countKeys(boundsOf(prefix, bounds), revision, signal), []);
  const { isPermitted, isOffered, owner } = useWriteAccess({ path: prefix, isPrefix: true });
  if (isDenied(first.error)) return <Allowed separator={separator} />;
  return (
    <section class="listing" aria-label="Keys">
      <Path {...filter} />
      {bounds !== undefined && (
        <p class="hint">
          Only <BoundsText {...bounds} />.
        </p>
      )}
      <p class="summary">
        <span role="status">{total.value !== undefined && counted(total.value, 'key')}</span>
        <span class="actions">{at === '' && isPermitted && <ActionButton action={creation(prefix)} isSmall />}</span>
      </p>
      <OwnerNote owner={owner} lead="This prefix cannot be deleted" />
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
              {prefix !== '' && list[0]?.path !== prefix && <Lookup {...filter} />}
              <ul class="tree">
                {list.map((child) => (
                  <Entry key={child.path} {...{ child, base, filter }} isSelected={child.path === selected} />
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
      {at === '' && isOffered && prefix !== '' && bounds === undefined && (total.value ?? 0) > 0 && (
        <p class="spaced">
          <ActionButton
            action={deletion(prefix, total.value ?? 0)}
            onDone={() => {
              // The selected key may have been deleted.
              location.hash = keysUrl(filter);
            }}
            isSmall
          />
        </p>
      )}
    </section>
  );
}

/** Links to the prefix as a key, because a deleted key still has a history. */
function Lookup(filter: KeyFilter): VNode {
  return (
    <p class="hint lookup">
      <a href={keysUrl(filter, filter.prefix)}>Look up a deleted key with exactly this name</a>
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

function Path({ prefix, separator, at, bounds }: KeyFilter): VNode {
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
        <a key={end} href={keysUrl({ prefix: prefix.slice(0, end), separator, at, bounds })}>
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

interface EntryProps {
  readonly filter: KeyFilter;
  readonly child: Child;
  readonly base: number;
  readonly isSelected: boolean;
}

function Entry({ child: { path, isFolder }, base, filter, isSelected }: EntryProps): VNode {
  const url = isFolder ? keysUrl({ ...filter, prefix: path }) : keysUrl(filter, path);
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
            {list.map(({ key, end, isPrefix }, i) => (
              <li key={i} class={end === '' ? '' : 'folder'}>
                <a href={rangeUrl({ key, end, isPrefix }, separator)}>
                  {isPrefix || end === '' ? <Key bytes={key} /> : <BoundsText start={key} end={end} />}
                </a>
              </li>
            ))}
          </ul>
        )}
      </Loaded>
    </section>
  );
}

/** A range that is not a prefix opens at the innermost folder that contains all of it. */
function rangeUrl({ key, end, isPrefix }: KeyRange, separator: ByteString): string {
  if (isPrefix || end === '') return keysUrl({ prefix: key, separator, at: '' }, isPrefix ? undefined : key);
  let common = 0;
  while (end !== '\0' && common < key.length && key[common] === end[common]) common++;
  const prefix = key.slice(0, baseOf(key.slice(0, common), separator));
  return keysUrl({ prefix, separator, at: '', bounds: { start: key, end } });
}

function BoundsText({ start, end }: Bounds): VNode {
  return (
    <>
      keys from <Key bytes={start} />
      {end !== '\0' && (
        <>
          {' '}
          up to but not including <Key bytes={end} />
        </>
      )}
    </>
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
