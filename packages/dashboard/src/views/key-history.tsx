/** The history of a key, newest first, with a diff for each version. */
import type { VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { type Action, ActionButton } from '../components/action.tsx';
import { useLive, useLiveRequest, useRequest } from '../components/hooks.ts';
import { Loaded } from '../components/layout.tsx';
import { RevisionTime, TimeZone } from '../components/revision-time.tsx';
import { Key } from '../components/text.tsx';
import { type Change, followHistory, type History, historyOf } from '../keys/history.ts';
import { type Version, writeKey } from '../keys/version.ts';
import type { ByteString } from '../text/bytes.ts';
import { count, counted, size } from '../text/format.ts';
import { Value } from './value.tsx';
import { ValueDiff } from './value-diff.tsx';

interface HistoryProps {
  readonly name: ByteString;
  /** Undefined if versions cannot be restored. */
  readonly onRestored: (() => void) | undefined;
}

export function KeyHistory({ name, onRestored }: HistoryProps): VNode {
  const { latest } = useLive();
  const compacted = Math.max(0, latest?.metrics.value('etcd_debugging_mvcc_compact_revision') ?? 0);
  const known = useRef<History | undefined>(undefined);
  const history = useLiveRequest(async (signal) => {
    known.current = await (known.current === undefined
      ? historyOf(name, compacted, signal)
      : followHistory(name, known.current, compacted, signal));
    return known.current;
  }, []);
  // A long history is read in pages. Each older page ends at the revision `upTo`.
  const [upTo, setUpTo] = useState<number>();
  const older = useRequest(
    async (signal) => (upTo === undefined ? undefined : historyOf(name, compacted, signal, upTo)),
    [upTo],
  );
  return (
    <Loaded of={history}>
      {(newest) => {
        const common = { current: newest.changes[0]?.version, onRestored, onOlder: setUpTo };
        if (upTo === undefined) return <Changes history={newest} {...common} />;
        return (
          <>
            <p class="pages">
              <span class="past">Versions up to revision {count(upTo)}:</span>
              <button type="button" onClick={() => setUpTo(undefined)}>
                Latest versions
              </button>
            </p>
            <Loaded of={older}>{(page) => page && <Changes history={page} {...common} />}</Loaded>
          </>
        );
      }}
    </Loaded>
  );
}

interface RestoreProps {
  readonly version: Version;
  /** The key's latest version; undefined if it is deleted. */
  readonly current: Version | undefined;
  /** Moves the focus, because the button then disappears. */
  readonly onRestored: () => void;
  readonly isSmall?: boolean;
}

/** Offers to restore a version, unless the key already has its value. */
export function RestoreButton({ version, current, onRestored, isSmall = false }: RestoreProps): VNode | null {
  return version.value === current?.value ? null : (
    <ActionButton action={restoration(version, current)} onDone={onRestored} isSmall={isSmall} />
  );
}

const shownFirst = 20;

interface ChangesProps extends Pick<RestoreProps, 'current'>, Pick<HistoryProps, 'onRestored'> {
  readonly history: History;
  readonly onOlder: (upTo: number) => void;
}

function Changes({ history, onOlder, ...common }: ChangesProps): VNode {
  const { changes, compacted, isTruncated } = history;
  const [shown, setShown] = useState(shownFirst);
  const steps = stepsOf(changes);
  return (
    <>
      {changes.length === 0 && <p class="empty">This key has no history.</p>}
      <ol class="history">
        {steps.slice(0, shown).map((step) => (
          <Entry key={step.change.revision} {...step} {...common} />
        ))}
      </ol>
      <div class="actions">
        {shown < steps.length && (
          <button type="button" onClick={() => setShown(shown + shownFirst)}>
            Show more ({counted(changes.length, 'version')} {isTruncated ? 'on this page' : 'in total'})
          </button>
        )}
        {isTruncated && changes.length > 0 && (
          <button type="button" onClick={() => onOlder(changes.at(-1)!.revision - 1)}>
            Versions before revision {count(changes.at(-1)!.revision)}
          </button>
        )}
      </div>
      {compacted > 0 && <p class="muted">History before revision {count(compacted)} has been compacted.</p>}
      {changes.length > 0 && <TimeZone />}
    </>
  );
}

interface Step {
  readonly change: Change;
  readonly before: Change | undefined;
  /** The number of consecutive writes, up to this one, that kept the value. */
  rewrites: number;
}

/** Merges each run of writes that kept the value into its latest one. */
function stepsOf(changes: readonly Change[]): Step[] {
  const steps: Step[] = [];
  for (const [i, change] of changes.entries()) {
    const [before, later] = [changes[i + 1], steps.at(-1)];
    const isSame = change.version !== undefined && change.version.value === before?.version?.value;
    if (isSame && later !== undefined && later.rewrites > 0) later.rewrites++;
    else steps.push({ change, before, rewrites: isSame ? 1 : 0 });
  }
  return steps;
}

type EntryProps = Step & Pick<ChangesProps, 'current' | 'onRestored'>;

function Entry({ change: { revision, version }, before, rewrites, current, onRestored }: EntryProps): VNode {
  const [isWhole, setWhole] = useState(false);
  const old = before?.version;
  return (
    <li>
      <h3>
        {titleOf(version, old, rewrites)} at revision {count(revision)}
        {revision === current?.revision && ' (current)'}
        <RevisionTime revision={revision} />
      </h3>
      {version !== undefined && rewrites === 0 && (
        <>
          {old === undefined || isWhole ? (
            <Value bytes={version.value} />
          ) : (
            <ValueDiff before={old.value} after={version.value} />
          )}
          <div class="actions">
            {old !== undefined && (
              <button type="button" class="small" aria-pressed={isWhole} onClick={() => setWhole(!isWhole)}>
                Full value ({size(version.value.length)})
              </button>
            )}
            {onRestored && <RestoreButton {...{ version, current, onRestored }} isSmall />}
          </div>
        </>
      )}
    </li>
  );
}

function titleOf(version: Version | undefined, old: Version | undefined, rewrites: number): string {
  if (version === undefined) return 'Deleted';
  if (version.number === 1) return 'Created';
  if (rewrites > 1) return `Rewritten ${count(rewrites)} times with the same value, last`;
  if (rewrites === 1) return 'Rewritten with the same value';
  return old === undefined ? 'Written' : 'Modified';
}

function restoration({ key, value, revision }: Version, current: Version | undefined): Action {
  return {
    title: `Restore the value of revision ${count(revision)}`,
    verb: 'Restore',
    effect: () => (
      <p>
        This writes the exact bytes of that value ({size(value.length)}) to <Key bytes={key} />
        {current === undefined
          ? ', unless the key has been created again. The key gets no lease.'
          : `, unless the key has changed since revision ${count(current.revision)}. The key keeps its lease.`}
      </p>
    ),
    run: async () => `Restored at revision ${count(await writeKey(key, value, current?.revision ?? 0))}.`,
  };
}
