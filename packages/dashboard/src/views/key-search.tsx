/** The filter form of the key list: prefix, separator and point in time. */
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { useLive } from '../components/hooks.ts';
import { choicesOf, type RevisionStamp, readable, stateAt } from '../keys/revision-times.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';
import { fieldTime, timeZone } from '../text/format.ts';
import { plain } from '../text/visible.ts';
import { encodeState, type KeyFilter, keysUrl, stateText } from './key-url.ts';

interface SearchProps extends KeyFilter {
  readonly selected: ByteString | undefined;
}

export function KeySearch({ selected, ...filter }: SearchProps): VNode {
  const { prefix, separator, at } = filter;
  const shown = toText(prefix) ?? plain(prefix);
  const [text, setText] = useState(shown);
  const [typedSeparator, setTypedSeparator] = useState(separator);
  const states = useStates();
  /** The value of the time input; undefined while the input is hidden. */
  const [time, setTime] = useState<string>();
  useEffect(() => setText(shown), [shown]);
  useEffect(() => setTypedSeparator(separator), [separator]);
  useEffect(() => setTime(undefined), [at]);
  /** Applies a change along with the typed prefix and separator. A new prefix drops the bounds and the selected key. */
  const go = (change: Partial<KeyFilter>): void => {
    const isSame = text === shown;
    location.hash = keysUrl(
      {
        ...filter,
        separator: typedSeparator,
        ...(!isSame && { prefix: fromText(text), bounds: undefined }),
        ...change,
      },
      isSame ? selected : undefined,
    );
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    const state = time === undefined ? undefined : (stateAt(new Date(time), states) ?? states[0]);
    go(state === undefined ? {} : { at: encodeState(state) });
  };
  return (
    <form class="search" onSubmit={submit}>
      <label>
        Key prefix
        <input
          type="search"
          value={text}
          spellcheck={false}
          autocomplete="off"
          placeholder="all keys"
          onFocus={({ currentTarget }) => currentTarget.select()}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
      </label>
      <label class="short">
        Separator
        <input
          value={toText(typedSeparator) ?? ''}
          spellcheck={false}
          autocomplete="off"
          onInput={({ currentTarget }) => setTypedSeparator(fromText(currentTarget.value))}
          onChange={({ currentTarget }) => go({ separator: fromText(currentTarget.value) })}
        />
      </label>
      <AsOfMenu
        at={time === undefined ? at : otherTime}
        states={states}
        onAt={(then) => (then === otherTime ? setTime(firstTime(states)) : go({ at: then }))}
      />
      {time !== undefined && <TimeField {...{ time, states }} onTime={setTime} />}
      <button type="submit">Search</button>
    </form>
  );
}

/** Returns the revision timestamps that have not been compacted. */
function useStates(): readonly RevisionStamp[] {
  const { latest, stamps } = useLive();
  return readable(stamps, latest?.metrics.value('etcd_debugging_mvcc_compact_revision') ?? 0);
}

const otherTime = 'other';

/** Returns the initial value of the time input: 24 hours ago, or the earliest available time. */
function firstTime([earliest]: readonly RevisionStamp[]): string {
  return fieldTime(new Date(Math.max(Date.now() - 86_400_000, earliest?.at.getTime() ?? 0)));
}

interface AsOfProps {
  readonly at: string;
  readonly states: readonly RevisionStamp[];
  readonly onAt: (at: string) => void;
}

function AsOfMenu({ at, states, onAt }: AsOfProps): VNode {
  const choices = choicesOf(states, new Date());
  // Options are identified by index, because their times advance while the menu is open.
  const choose = (value: string): void => {
    const choice = choices[Number(value)];
    onAt(value === '' || choice === undefined ? value : encodeState(choice.state));
  };
  return (
    <label>
      As of
      <select value={at} onChange={({ currentTarget }) => choose(currentTarget.value)}>
        <option value="">now</option>
        {at !== '' && at !== otherTime && <option value={at}>{stateText(at)}</option>}
        {states.length > 0 && (
          <optgroup label={`Time zone: ${timeZone()}`}>
            {choices.map(({ text }, i) => (
              <option key={text} value={i}>
                {text}
              </option>
            ))}
            <option value={otherTime}>custom time…</option>
          </optgroup>
        )}
      </select>
    </label>
  );
}

interface TimeFieldProps {
  readonly time: string;
  readonly states: readonly RevisionStamp[];
  readonly onTime: (time: string) => void;
}

function TimeField({ time, states, onTime }: TimeFieldProps): VNode {
  // Changing the limits would clear a partially filled input.
  const [limits] = useState(() => ({ min: fieldTime(states[0]?.at ?? new Date()), max: fieldTime(new Date()) }));
  return (
    <label>
      Time
      <input
        type="datetime-local"
        required
        value={time}
        {...limits}
        onInput={({ currentTarget }) => onTime(currentTarget.value)}
      />
    </label>
  );
}
