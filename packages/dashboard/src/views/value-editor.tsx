/**
 * The value editor. It saves only if the key has not changed since it was loaded. Values that a
 * text area would alter are edited as hex.
 */
import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { RejectedError } from '../api/outcome.ts';
import { FailureAlert, useFailure } from '../components/failure.tsx';
import { announce } from '../components/notices.tsx';
import { type Version, writeKey } from '../keys/version.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';
import { count } from '../text/format.ts';
import { fromHex, toHex } from '../text/hex.ts';
import { jsonErrorOf } from '../text/json.ts';

interface EditorProps {
  readonly version: Version;
  readonly onDone: () => void;
  /** Reloads the key, discarding the edits. */
  readonly onReload: () => void;
}

export function ValueEditor({ version, onDone, onReload }: EditorProps): VNode {
  const { key, value, revision } = version;
  const isText = isEditable(toText(value));
  const [text, setText] = useState(() => (isText ? toText(value)! : toHex(value)));
  const [failure, reportError] = useFailure('Edit value', 'Not saved');
  const [isBusy, setBusy] = useState(false);
  const wasJson = useMemo(() => isText && jsonErrorOf(toText(value)!) === undefined, [isText, value]);
  const jsonError = wasJson ? jsonErrorOf(text) : undefined;
  const save = async (event: Event): Promise<void> => {
    event.preventDefault();
    const bytes: ByteString | undefined = isText ? fromText(text) : fromHex(text);
    if (bytes === undefined) {
      reportError(new RejectedError('the value must consist of pairs of hex digits'));
      return;
    }
    setBusy(true);
    try {
      announce(`Saved at revision ${count(await writeKey(key, bytes, revision))}.`);
      onDone();
    } catch (reason) {
      reportError(reason);
    }
    setBusy(false);
  };
  return (
    <form class="editor" onSubmit={(event) => void save(event)}>
      <label>
        {isText ? 'Value' : 'Value (hex, because it cannot be edited safely as text)'}
        <textarea
          rows={12}
          spellcheck={false}
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
      </label>
      <p class="muted">
        The value is saved only if the key is still at revision {count(revision)}. The key keeps its lease.
      </p>
      <div role="status">
        {jsonError !== undefined && (
          <p class="finding warning">
            The stored value is JSON, but this text is not: {jsonError}. If you save it, reading this key or listing its
            prefix as JSON will fail.
          </p>
        )}
      </div>
      <FailureAlert failure={isBusy ? undefined : failure}>
        <button type="button" class="small" onClick={onReload}>
          Reload
        </button>
      </FailureAlert>
      <div class="buttons">
        <button type="button" onClick={onDone}>
          Cancel
        </button>
        <button type="submit" class="main" disabled={isBusy}>
          {jsonError === undefined ? 'Save' : 'Save anyway'}
        </button>
      </div>
    </form>
  );
}

/** Checks that a text area would preserve the value. It normalizes line endings and drops NULs. */
function isEditable(text: string | undefined): boolean {
  return text !== undefined && !/[\0\r]/.test(text);
}
