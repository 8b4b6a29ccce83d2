/** The Keys view: a tree of keys next to the details of the selected key. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { call, isDenied } from '../api/gateway.ts';
import type { RangeAnswer } from '../api/messages.ts';
import { type Ask, type Child, type Children, childrenOf, firstChildrenOf } from '../keys/children.ts';
import { countPrefix, deletePrefix, writeKey } from '../keys/version.ts';
import { type Action, ActionButton } from '../parts/action.tsx';
import { useAnswer, useSession } from '../parts/hooks.ts';
import { Answer } from '../parts/layout.tsx';
import { Key } from '../parts/text.tsx';
import type { Query } from '../route.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';
import { counted } from '../text/format.ts';
import { plain } from '../text/visible.ts';
import { type KeyPlace, keysAddress, placeOf, revisionOf } from './key-address.ts';
import { KeyDetail } from './key-detail.tsx';
import { KeySearch } from './key-search.tsx';
import { ownRanges } from './permissions.ts';

const listedMax = 200;

export function KeysView({ query }: { readonly query: Query }): VNode {
  const { key } = query;
  const place = placeOf(query);
  const { prefix, separator, at } = place;
  return (
    <>
      <KeySearch {...place} chosen={key} />
      <div class={`keys ${key === undefined ? '' : 'chosen'}`}>
        <Listing key={`${prefix}\0${separator}\0${at}`} {...place} chosen={key} />
        {key !== undefined && <KeyDetail key={`${key}\0${at}`} name={key} at={at} back={keysAddress(place)} />}
      </div>
    </>
  );
}

interface ListingProps extends KeyPlace {
  readonly chosen: ByteString | undefined;
}

function Listing({ prefix, separator, at, chosen }: ListingProps): VNode {
  const [more, setMore] = useState<Children>();
  const revision = revisionOf(at);
  const first = useAnswer((signal) => firstChildrenOf({ prefix, separator, revision }, listedMax, asker(signal)), []);
  const total = useAnswer((signal) => countPrefix(prefix, revision, signal), []);
  const reload = (): void => {
    setMore(undefined);
    first.reload();
    total.reload();
  };
  if (isDenied(first.error)) return <Allowed separator={separator} />;
  return (
    <section class="listing" aria-label="Keys">
      <Path {...{ prefix, separator, at }} />
      <p class="summary">
        <span role="status">{total.value !== undefined && counted(total.value, 'key')}</span>
        <span class="actions">
          <button type="button" class="small" onClick={reload}>
            Reload
          </button>
          {at === '' && <ActionButton action={creation(prefix)} onDone={reload} isSmall />}
        </span>
      </p>
      <Answer of={first}>
        {(children) => {
          const list = [...children.list, ...(more?.list ?? [])];
          const next = more === undefined ? children.next : more.next;
          const base = baseOf(prefix, separator);
          const extend = async (): Promise<void> => {
            const place = { prefix: children.prefix, separator, revision, from: next };
            const part = await childrenOf(place, listedMax, asker());
            setMore((old) => ({ ...part, list: [...(old?.list ?? []), ...part.list] }));
          };
          return (
            <>
              {list.length === 0 && <Nothing {...{ prefix, separator, at }} />}
              <ul class="tree">
                {list.map((child) => (
                  <Entry
                    key={child.path}
                    {...{ child, base, prefix, separator, at }}
                    isChosen={child.path === chosen}
                  />
                ))}
              </ul>
              {next !== undefined && (
                <button type="button" onClick={() => void extend()}>
                  Show more
                </button>
              )}
            </>
          );
        }}
      </Answer>
      {at === '' && prefix !== '' && (total.value ?? 0) > 0 && (
        <p class="apart">
          <ActionButton
            action={deletion(prefix, total.value ?? 0)}
            onDone={() => {
              // The selected key may have been deleted.
              location.hash = keysAddress({ prefix, separator, at });
              reload();
            }}
            isSmall
          />
        </p>
      )}
    </section>
  );
}

/** The empty state. It links to the prefix as a key, because a deleted key still has a history. */
function Nothing({ prefix, separator, at }: KeyPlace): VNode {
  return (
    <p class="empty">
      No keys {at === '' ? 'have this prefix' : 'had this prefix at that time'}.{' '}
      {prefix !== '' && (
        <a href={keysAddress({ prefix, separator, at }, prefix)}>
          Look up the key <Key bytes={prefix} />
        </a>
      )}
    </p>
  );
}

function asker(signal?: AbortSignal): Ask {
  return (request) => call<RangeAnswer>('kv/range', request, { signal });
}

/**
 * Returns the length of the prefix up to its last separator. The list omits that part of each key.
 */
function baseOf(prefix: ByteString, separator: ByteString): number {
  const at = separator === '' ? -1 : prefix.lastIndexOf(separator);
  return at === -1 ? 0 : at + separator.length;
}

function Path({ prefix, separator, at }: KeyPlace): VNode {
  const ends: number[] = [];
  for (let at = prefix.indexOf(separator); separator !== '' && at !== -1; ) {
    ends.push(at + separator.length);
    at = prefix.indexOf(separator, at + separator.length);
  }
  const rest = prefix.slice(ends.at(-1) ?? 0);
  return (
    <nav class="path" aria-label="Path">
      <a href={keysAddress({ prefix: '', separator, at })}>all keys</a>
      {ends.map((end, i) => (
        <a key={end} href={keysAddress({ prefix: prefix.slice(0, end), separator, at })}>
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

interface EntryProps extends KeyPlace {
  readonly child: Child;
  readonly base: number;
  readonly isChosen: boolean;
}

function Entry({ child: { path, isFolder }, base, prefix, separator, at, isChosen }: EntryProps): VNode {
  const address = isFolder
    ? keysAddress({ prefix: path, separator, at })
    : keysAddress({ prefix, separator, at }, path);
  return (
    <li class={isFolder ? 'folder' : ''}>
      <a href={address} aria-current={isChosen ? 'true' : undefined}>
        <Key bytes={path.slice(base) || path} />
      </a>
    </li>
  );
}

/** Lists the readable ranges for a user who cannot read the requested prefix. */
function Allowed({ separator }: { readonly separator: ByteString }): VNode {
  const { user = '' } = useSession();
  const ranges = useAnswer(() => ownRanges(user), [user]);
  return (
    <section class="listing">
      <p>{user} cannot read all of these keys. Readable ranges:</p>
      <Answer of={ranges}>
        {(list) => (
          <ul class="tree">
            {list.map(({ key, isPrefix }) => (
              <li key={key} class={isPrefix ? 'folder' : ''}>
                <a href={keysAddress({ prefix: key, separator, at: '' }, isPrefix ? undefined : key)}>
                  <Key bytes={key} />
                </a>
              </li>
            ))}
          </ul>
        )}
      </Answer>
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
    isHarmful: true,
    effect: () => (
      <p>
        This deletes all keys with the prefix <Key bytes={prefix} />, including any added since they were counted. Their
        values remain in the history until the next compaction.
      </p>
    ),
    command: () => `kvctl del --prefix '${plain(prefix)}'`,
    run: async () => `${counted(await deletePrefix(prefix), 'key')} deleted.`,
  };
}
