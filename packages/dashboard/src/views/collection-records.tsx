/** Finds the records of a collection by an index or by id, and opens them as keys. */
import { decodeRow, type Index, isEach, pathOf } from '@quorate/recipes/browser';
import type { VNode } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import { RejectedError } from '../api/outcome.ts';
import { type Action, ActionButton } from '../components/action.tsx';
import { Loaded } from '../components/layout.tsx';
import { Pager, usePages } from '../components/pager.tsx';
import { Key } from '../components/text.tsx';
import { type CollectionLocation, type CollectionSummary, findRecords, type Search } from '../keys/collections.ts';
import { writeKey } from '../keys/version.ts';
import type { Query } from '../route.ts';
import { type ByteString, fromText, toArray, toLossyText } from '../text/bytes.ts';
import { counted } from '../text/format.ts';
import { jsonErrorOf } from '../text/json.ts';
import { marked } from '../text/visible.ts';
import { collectionsUrl } from './collection-url.ts';
import { KeyPanes } from './keys.tsx';
import { useWriteAccess } from './write-access.tsx';

export const pollMs = 5_000;

/** A {@link Search} as the user has typed it. */
interface Input extends Pick<Search, 'index' | 'bound'> {
  readonly texts: readonly string[];
}

const boundLabels = { startsWith: 'starts with', start: 'is at least', end: 'is less than' } as const;

export function Records({ summary, query }: { readonly summary: CollectionSummary; readonly query: Query }): VNode {
  const { collection } = summary;
  const input = inputOf(query);
  const url = urlOf(collection, input);
  return (
    <>
      <SearchForm summary={summary} initial={input} />
      <KeyPanes selected={query['key']} back={url}>
        <Results key={url} summary={summary} input={input} selected={query['key']} />
      </KeyPanes>
    </>
  );
}

export function indexText({ fields, isUnique }: Index): string {
  const names = fields.map((field) => (isEach(field) ? `each of ${pathOf(field)}` : field));
  return names.join(', ') + (isUnique ? ' (unique)' : '');
}

function inputOf(query: Query): Input {
  const texts: string[] = [];
  for (let text = query['v0']; text; text = query[`v${texts.length}`]) texts.push(toLossyText(text));
  const bound = (Object.keys(boundLabels) as Search['bound'][]).find((one) => one === query['bound']);
  return { index: query['index'] || undefined, texts, bound };
}

function urlOf({ namespace, keys }: CollectionLocation, { index, texts, bound }: Input, key?: ByteString): string {
  const values = Object.fromEntries(texts.map((text, i) => [`v${i}`, fromText(text) || undefined]));
  return collectionsUrl(namespace, fromText(keys.name), { index, ...values, bound, key });
}

/** An id is always text. A field's value is read as JSON if that gives a type that the comparison can use. */
function valuesOf({ index, texts, bound }: Input): unknown[] {
  return texts.map((text, i) => {
    if (index === undefined || /^\s*[[{]/.test(text) || jsonErrorOf(text) !== undefined) return text;
    const value: unknown = JSON.parse(text);
    return bound === 'startsWith' && i === texts.length - 1 && typeof value !== 'string' ? text : value;
  });
}

function SearchForm({ summary, initial }: { readonly summary: CollectionSummary; readonly initial: Input }): VNode {
  const [input, setInput] = useState(initial);
  // Replacing the form for each search would drop the focus.
  useLayoutEffect(() => setInput(initial), [urlOf(summary.collection, initial)]);
  const index = summary.indexes.find(({ id }) => id === input.index);
  const labels = index?.fields.map(pathOf) ?? ['ID starts with'];
  const texts = labels.map((_, i) => input.texts[i] ?? '');
  const last = texts.findLastIndex((text) => text !== '');
  const submit = (event: Event): void => {
    event.preventDefault();
    location.hash = urlOf(summary.collection, { index: index?.id, texts, bound: index && input.bound });
  };
  return (
    <form class="search fields" onSubmit={submit}>
      <label>
        Find by
        <select
          value={index?.id ?? ''}
          onChange={({ currentTarget }) => setInput({ index: currentTarget.value, texts: [], bound: undefined })}
        >
          <option value="">ID</option>
          {summary.indexes.map((one) => (
            <option key={one.id} value={one.id} disabled={one.state !== 'ready'}>
              {marked(indexText(one))}
            </option>
          ))}
        </select>
      </label>
      {labels.map((label, i) => (
        <label key={label}>
          {marked(label)}
          <input
            value={texts[i]}
            // An index serves a field only together with those before it.
            required={i < last}
            placeholder="any"
            spellcheck={false}
            autocomplete="off"
            onInput={({ currentTarget }) => setInput({ ...input, texts: texts.with(i, currentTarget.value) })}
          />
        </label>
      ))}
      {index !== undefined && (
        <label>
          Last value
          <select
            value={input.bound ?? ''}
            onChange={({ currentTarget }) =>
              setInput({ ...input, bound: (currentTarget.value || undefined) as Search['bound'] })
            }
          >
            {Object.entries({ '': 'is equal', ...boundLabels }).map(([value, label]) => (
              <option key={value} value={value}>
                {label}
              </option>
            ))}
          </select>
        </label>
      )}
      <button type="submit">Find</button>
      {index !== undefined && (
        <p class="hint">
          <code>5</code> is a number, and <code>"5"</code> is text. <code>true</code> and <code>false</code> are
          booleans, and <code>null</code> also finds a missing field. Anything else is text, including a date such as{' '}
          <code>2030-01-31T12:00:00.000Z</code>.
        </p>
      )}
    </form>
  );
}

interface ResultsProps {
  readonly summary: CollectionSummary;
  readonly input: Input;
  readonly selected: ByteString | undefined;
}

function Results({ summary: { collection, indexes }, input, selected }: ResultsProps): VNode {
  const search = { ...input, values: valuesOf(input) };
  const request = usePages((from, signal) => findRecords(collection, { ...search, from }, signal), pollMs);
  const prefix = collection.absolute(collection.keys.records);
  const { isPermitted } = useWriteAccess({ path: prefix, isPrefix: true });
  const equalCount = input.texts.length - (input.bound === undefined ? 0 : 1);
  const openFields = indexes.find(({ id }) => id === input.index)?.fields.slice(Math.max(0, equalCount));
  return (
    <section class="listing" aria-label="Records">
      <p class="summary">
        <span role="status">{request.value && counted(request.value.total, 'match', 'matches')}</span>
        {isPermitted && <ActionButton action={creation(collection, input)} isSmall />}
      </p>
      {openFields?.some(isEach) && <p class="hint">A record is listed once for each matching element of its array.</p>}
      <Loaded of={request}>
        {({ items }) => (
          <ul class="tree records">
            {items.map(({ id, value }, i) => (
              <li key={`${i}/${id}`}>
                <a href={urlOf(collection, input, prefix + id)} aria-current={prefix + id === selected || undefined}>
                  <Key bytes={id} />
                  <span class="preview">
                    <Key bytes={value} max={300} />
                  </span>
                </a>
              </li>
            ))}
          </ul>
        )}
      </Loaded>
      <Pager of={request} />
    </section>
  );
}

function creation(collection: CollectionLocation, input: Input): Action {
  return {
    title: 'Add record',
    verb: 'Add record',
    fields: [
      { name: 'id', label: 'ID' },
      { name: 'record', label: 'Record', kind: 'lines', hint: 'A JSON object.' },
    ],
    effect: () => <p>An existing record is not overwritten.</p>,
    run: async ({ id = '', record = '' }) => {
      const [key, value] = [collection.absolute(collection.keys.record(id)), fromText(record)];
      if (decodeRow(toArray(value)) === undefined) throw new RejectedError('a record must be a JSON object');
      await writeKey(key, value, 0);
      location.hash = urlOf(collection, input, key);
      return `Added ${id}.`;
    },
  };
}
