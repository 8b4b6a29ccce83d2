/** The detail pane of a key: its value, its history, and the edit and delete actions. */
import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { idText } from '../api/messages.ts';
import { type Action, ActionButton } from '../components/action.tsx';
import { useLiveRequest } from '../components/hooks.ts';
import { useKept } from '../components/kept.ts';
import { Loaded } from '../components/layout.tsx';
import { RevisionTime, TimeZone } from '../components/revision-time.tsx';
import { Key } from '../components/text.tsx';
import { remainingTtl } from '../keys/leases.ts';
import { deleteKey, readKey, type Version } from '../keys/version.ts';
import { urlOf } from '../route.ts';
import type { ByteString } from '../text/bytes.ts';
import { count, size, span } from '../text/format.ts';
import { commandLine } from '../text/shell.ts';
import { KeyHistory, RestoreButton } from './key-history.tsx';
import { revisionOf, stateText } from './key-url.ts';
import { Value } from './value.tsx';
import { drafts, ValueEditor } from './value-editor.tsx';
import { OwnerNote, useWriteAccess } from './write-access.tsx';

interface DetailProps {
  readonly name: ByteString;
  /** The encoded past state to show; empty for the current state. */
  readonly at: string;
  /** The URL of the key list. */
  readonly back: string;
}

export function KeyDetail({ name, at, back }: DetailProps): VNode {
  const isNow = at === '';
  // The end of an edit discards what was read, so that the next edit cannot start from the replaced version.
  const [editCount, setEditCount] = useState(0);
  const now = useLiveRequest((signal) => readState(name, revisionOf(at), signal), [editCount]);
  const hasDraft = useKept(drafts).has(name) && isNow;
  const [part, show] = useState<'value' | 'history' | 'edit'>(hasDraft ? 'edit' : 'value');
  const { isOffered, owner } = useWriteAccess({ path: name, isPrefix: false });
  const heading = useRef<HTMLHeadingElement>(null);
  useLayoutEffect(() => {
    // The editor and the search form keep the focus.
    if (!document.activeElement?.matches('textarea, input, select')) heading.current?.focus();
  }, []);
  const focusHeading = (): void => heading.current?.focus();
  const endEdit = (next: 'value' | 'history'): void => {
    setEditCount(editCount + 1);
    show(next);
    focusHeading();
  };
  return (
    <section class="detail" aria-label="Selected key">
      <a class="back" href={back}>
        ← Back to keys
      </a>
      <h2 ref={heading} tabIndex={-1}>
        <Key bytes={name} max={2_000} />
      </h2>
      <OwnerNote owner={owner} lead="Read-only here" />
      <Loaded of={now}>
        {({ found, latest }) => (
          <>
            <div class="tabs">
              {(['value', 'history'] as const).map((one) => (
                <button key={one} type="button" aria-pressed={part === one} onClick={() => show(one)}>
                  {one === 'value' ? 'Value' : 'History'}
                </button>
              ))}
              {isNow && ((isOffered && found !== undefined) || hasDraft || part === 'edit') && (
                <button type="button" aria-pressed={part === 'edit'} onClick={() => show('edit')}>
                  {hasDraft ? 'Edit (draft)' : 'Edit'}
                </button>
              )}
              {isNow && isOffered && found !== undefined && (
                <ActionButton action={deletion(found)} onDone={() => endEdit('history')} />
              )}
              {!isNow && isOffered && found !== undefined && (
                <RestoreButton version={found} current={latest} onRestored={focusHeading} />
              )}
            </div>
            {part === 'history' && <KeyHistory name={name} onRestored={isOffered ? focusHeading : undefined} />}
            {part === 'value' && !isNow && <p class="past">As of {stateText(at)}:</p>}
            {part === 'value' &&
              (found === undefined ? (
                <Missing isNow={isNow} isLater={latest !== undefined} />
              ) : (
                <Present version={found} />
              ))}
          </>
        )}
      </Loaded>
      {part === 'edit' && (
        <ValueEditor
          name={name}
          stored={now.value?.found}
          isLoaded={now.value !== undefined}
          onDone={() => endEdit('value')}
        />
      )}
    </section>
  );
}

interface State {
  readonly found: Version | undefined;
  /** The key's current version, which differs from `found` only in a past state. */
  readonly latest: Version | undefined;
}

async function readState(name: ByteString, revision: number, signal: AbortSignal): Promise<State> {
  const found = await readKey(name, revision, signal);
  return { found, latest: revision === 0 ? found : await readKey(name, 0, signal) };
}

function Missing({ isNow, isLater }: { readonly isNow: boolean; readonly isLater: boolean }): VNode {
  return (
    <p class="empty">
      This key {isNow ? 'does not exist' : 'did not exist at that time'}.{' '}
      {isLater ? 'It was created later.' : 'Its history may show earlier values.'}
    </p>
  );
}

function Present({ version }: { readonly version: Version }): VNode {
  const { value, revision, created, number, lease } = version;
  return (
    <>
      <Value bytes={value} />
      <dl class="list">
        <dt>Size</dt>
        <dd>{size(value.length)}</dd>
        <dt>Modified at revision</dt>
        <dd>
          {count(revision)}
          <RevisionTime revision={revision} />
        </dd>
        <dt>Created at revision</dt>
        <dd>
          {count(created)}
          <RevisionTime revision={created} />
        </dd>
        <dt>Version</dt>
        <dd>{count(number)}</dd>
        <dt>Lease</dt>
        <dd>{lease === '0' ? 'none' : <KeyLease id={lease} />}</dd>
      </dl>
      <TimeZone />
    </>
  );
}

function KeyLease({ id }: { readonly id: string }): VNode {
  const request = useLiveRequest((signal) => remainingTtl(id, signal), [id]);
  const ttl = request.value;
  return (
    <>
      <a href={urlOf('leases', { id: idText(id) })}>{idText(id)}</a>
      {ttl !== undefined && <span class="muted"> · {ttl < 0 ? 'expired or revoked' : `expires in ${span(ttl)}`}</span>}
    </>
  );
}

function deletion({ key, revision }: Version): Action {
  return {
    title: 'Delete key',
    verb: 'Delete key',
    isDestructive: true,
    effect: () => (
      <p>
        This deletes <Key bytes={key} />, unless another client has modified it. The value remains in its history until
        the next compaction.
      </p>
    ),
    command: () => commandLine('kvctl del', key),
    run: async () => {
      await deleteKey(key, revision);
      return '1 key deleted.';
    },
  };
}
