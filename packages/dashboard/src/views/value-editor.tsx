/**
 * The value editor. It saves only if the key has not changed since the edit began. Values that are
 * not text are edited as hex.
 */
import type { VNode } from 'preact';
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { RejectedError } from '../api/outcome.ts';
import { FailureAlert, useAttempts } from '../components/failure.tsx';
import { Kept } from '../components/kept.ts';
import { TextArea } from '../components/text-area.tsx';
import { type Version, writeKey } from '../keys/version.ts';
import { refresh } from '../live/poll.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';
import { count } from '../text/format.ts';
import { fromHex, toHex } from '../text/hex.ts';
import { jsonErrorOf } from '../text/json.ts';
import { endingsOf } from '../text/line-endings.ts';
import { ValueDiff } from './value-diff.tsx';

interface Draft {
  /** The version that a save replaces; undefined if it creates the key. */
  readonly base: Version | undefined;
  readonly isText: boolean;
  readonly text: string;
  /** The value of the latest save, which may have been applied although it failed. */
  readonly sent?: ByteString;
}

/** The unsaved edits, by key. */
export const drafts: Kept<ReadonlyMap<ByteString, Draft>> = new Kept<ReadonlyMap<ByteString, Draft>>(
  new Map(),
  ({ size }) => size > 0,
);

interface EditorProps {
  readonly name: ByteString;
  /** The key's latest version; undefined if it does not exist. */
  readonly stored: Version | undefined;
  /** False while `stored` is unknown. A draft does not depend on it. */
  readonly isLoaded: boolean;
  readonly onDone: () => void;
}

export function ValueEditor({ name, stored, isLoaded, onDone }: EditorProps): VNode {
  const [draft, setDraft] = useState(() => drafts.value.get(name) ?? draftOf(stored));
  const { base, isText, text, sent } = draft;
  const area = useRef<HTMLTextAreaElement>(null);
  useLayoutEffect(() => area.current?.focus(), []);
  const { failure, clearFailure, attempt } = useAttempts('Edit value', 'Not saved');
  const [isBusy, setBusy] = useState(false);
  const wasJson = useMemo(() => isText && jsonErrorOf(toText(base?.value ?? '') ?? '') === undefined, [isText, base]);
  const jsonError = wasJson ? jsonErrorOf(text) : undefined;
  const edit = (next: Draft): void => {
    setDraft(next);
    keep(name, bytesOf(next) === next.base?.value ? undefined : next);
  };
  const isOutdated = isLoaded && !isBusy && stored?.revision !== base?.revision;
  // Neither a rewrite of the same value, such as a `touch`, nor the user's own save is a conflict.
  const isHarmless = stored !== undefined && (stored.value === base?.value || stored.value === sent);
  useLayoutEffect(() => {
    if (isOutdated && isHarmless) edit({ ...draft, base: stored });
  });
  const accept = (): void => {
    edit({ ...draft, base: stored });
    clearFailure();
  };
  const close = (): void => {
    keep(name, undefined);
    onDone();
  };
  const cancel = (): void => {
    if (!drafts.value.has(name) || confirm('Discard your changes?')) close();
  };
  const save = async (event: Event): Promise<void> => {
    event.preventDefault();
    const bytes = bytesOf(draft);
    const saved = bytes === undefined || bytes === base?.value ? draft : { ...draft, sent: bytes };
    const write = async (): Promise<string> => {
      if (bytes === undefined) throw new RejectedError('the value must consist of pairs of hex digits');
      return `Saved at revision ${count(await writeKey(name, bytes, base?.revision ?? 0))}.`;
    };
    edit(saved);
    // A disabled button would drop the focus.
    area.current?.focus();
    setBusy(true);
    await attempt(write, () => {
      // The user may have left and continued the edit in a new editor.
      if ((drafts.value.get(name) ?? saved) === saved) close();
    });
    setBusy(false);
    void refresh();
  };
  return (
    <form class="editor" onSubmit={(event) => void save(event)}>
      <label for="edited-value">
        {isText ? 'Value' : 'Value (hex, because it cannot be edited safely as text)'}
        <TextArea
          id="edited-value"
          ref={area}
          rows={12}
          readOnly={isBusy}
          value={text}
          onValue={(text) => edit({ ...draft, text })}
        />
      </label>
      <p class="muted">
        {base === undefined
          ? 'The key is created, without a lease, only if it still does not exist.'
          : `The value is saved only if the key is still at revision ${count(base.revision)}. The key keeps its lease.`}
        {isText && text.includes('\r') && ` Line endings: ${endingsOf(text).join(' and ')}.`}
      </p>
      <div role="status">
        {base !== undefined && base.value === sent && <p>The key now has the value that you saved.</p>}
        {jsonError !== undefined && (
          <p class="finding warning">
            The stored value is JSON, but this text is not: {jsonError}. If you save it, reading this key or listing its
            prefix as JSON will fail.
          </p>
        )}
      </div>
      <FailureAlert failure={isBusy ? undefined : failure} />
      {isOutdated && !isHarmless && <Conflict {...{ base, stored }} onAccept={accept} />}
      <div class="buttons">
        <button type="button" onClick={cancel}>
          Cancel
        </button>
        <button type="submit" class="main" disabled={isBusy}>
          {jsonError === undefined ? 'Save' : 'Save anyway'}
        </button>
      </div>
    </form>
  );
}

interface ConflictProps {
  readonly base: Version | undefined;
  readonly stored: Version | undefined;
  readonly onAccept: () => void;
}

function Conflict({ base, stored, onAccept }: ConflictProps): VNode {
  return (
    <article class="finding warning" aria-label="Conflict">
      <p>
        {stored === undefined
          ? 'The key was deleted during your edit. To create it again, keep your text, and then save it.'
          : `The key changed during your edit, at revision ${count(stored.revision)}. Copy what you need from the change, keep your text, and then save it.`}
      </p>
      {stored !== undefined && <ValueDiff before={base?.value ?? ''} after={stored.value} />}
      <button type="button" class="small" onClick={onAccept}>
        Keep my text
      </button>
    </article>
  );
}

function draftOf(base: Version | undefined): Draft {
  const value = base?.value ?? '';
  const text = toText(value);
  // A text area drops NULs.
  const isText = text !== undefined && !text.includes('\0');
  return { base, isText, text: isText ? text : toHex(value) };
}

function bytesOf({ isText, text }: Draft): ByteString | undefined {
  return isText ? fromText(text) : fromHex(text);
}

function keep(name: ByteString, draft: Draft | undefined): void {
  const next = new Map(drafts.value);
  if (draft === undefined) next.delete(name);
  else next.set(name, draft);
  drafts.set(next);
}
