/**
 * The button and confirmation dialog of every action that changes something. The dialog explains
 * the effect and shows the equivalent command. It belongs to the page instead of its button, so it
 * stays open, with the action that the user chose, whatever happens to the view behind it.
 */
import type { ComponentChildren, VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { refresh } from '../live/poll.ts';
import { marked } from '../text/visible.ts';
import { FailureAlert, useAttempts } from './failure.tsx';
import { useSession } from './hooks.ts';
import { Kept, useKept } from './kept.ts';
import { Code } from './text.tsx';
import { TextArea } from './text-area.tsx';

export interface Field {
  readonly name: string;
  readonly label: string;
  readonly hint?: string;
  readonly value?: string;
  readonly kind?: 'text' | 'password' | 'number' | 'lines';
  /** Renders the field as a drop-down with these options. */
  readonly choices?: readonly { readonly value: string; readonly label: string }[];
  readonly isOptional?: boolean;
}

type Values = Readonly<Record<string, string>>;

export interface Action {
  readonly title: string;
  /** The label of the confirmation button. */
  readonly verb: string;
  /** The label of the button that closes the dialog. Default: Cancel. */
  readonly dismissal?: string;
  /** Describes the effect for the current field values. */
  readonly effect: (values: Values) => ComponentChildren;
  readonly fields?: readonly Field[];
  /** Returns the equivalent command. */
  readonly command?: (values: Values) => string;
  /** True if the action loses data or disrupts clients. */
  readonly isDestructive?: boolean;
  /** Performs the action and resolves with a success message. `failureOf` interprets its errors. */
  readonly run: (values: Values, progress: (text: string) => void) => Promise<string>;
}

interface ButtonProps {
  readonly action: Action;
  /** Called after the action has succeeded. */
  readonly onDone?: () => void;
  readonly label?: string;
  readonly isSmall?: boolean;
}

interface OpenDialog {
  readonly id: number;
  readonly action: Action;
  readonly onDone: (() => void) | undefined;
  readonly values: Values;
}

const openDialog = new Kept<OpenDialog | undefined>(undefined, hasInput);
let lastId = 0;

export function ActionButton({ action, onDone, label, isSmall = false }: ButtonProps): VNode {
  const open = (): void => {
    const values = Object.fromEntries((action.fields ?? []).map((field) => [field.name, startOf(field)]));
    openDialog.set({ id: ++lastId, action, onDone, values });
  };
  return (
    <button type="button" class={isSmall ? 'small' : ''} onClick={open}>
      {marked(label ?? `${action.verb}…`)}
    </button>
  );
}

/** Renders the open dialog. The page has one of these. */
export function Dialogs(): VNode | null {
  const open = useKept(openDialog);
  return open === undefined ? null : <ActionDialog key={open.id} {...open} />;
}

function ActionDialog({ id, action, onDone, values }: OpenDialog): VNode | null {
  const { title, verb, dismissal = 'Cancel', effect, fields = [], command, isDestructive = false, run } = action;
  const [progress, setProgress] = useState<string>();
  const { failure, attempt } = useAttempts(title, 'Failed');
  const { isLoginRequired } = useSession();
  const dialog = useRef<HTMLDialogElement>(null);
  // A modal dialog traps the focus and restores it when it closes.
  useLayoutEffect(() => dialog.current?.showModal(), [isLoginRequired]);
  const close = (): void => {
    dialog.current?.close();
    if (openDialog.value?.id === id) openDialog.set(undefined);
  };
  // A browser does not always let the page cancel Escape, so the dialog reopens instead.
  const onClosed = (): void => {
    const open = openDialog.value;
    if (open?.id === id && hasInput(open) && !confirm('Discard your input?')) dialog.current?.showModal();
    else close();
  };
  const setValue = (name: string, value: string): void =>
    openDialog.set({ id, action, onDone, values: { ...openDialog.value?.values, [name]: value } });
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    setProgress('Working…');
    await attempt(
      () => run(values, setProgress),
      () => {
        close();
        onDone?.();
      },
    );
    setProgress(undefined);
    void refresh();
  };
  const isBusy = progress !== undefined;
  // It would block the login form.
  if (isLoginRequired) return null;
  return (
    <dialog ref={dialog} onClose={onClosed} aria-labelledby="dialog-title">
      <form onSubmit={(event) => void submit(event)}>
        <h2 id="dialog-title">{marked(title)}</h2>
        {fields.map((field) => (
          <FieldInput
            key={field.name}
            field={field}
            value={values[field.name] ?? ''}
            onValue={(value) => setValue(field.name, value)}
          />
        ))}
        <div class="effect">{effect(values)}</div>
        {command !== undefined && <Command text={command(values)} />}
        <FailureAlert failure={isBusy ? undefined : failure} />
        <div class="buttons">
          <span role="status">{progress}</span>
          <button type="button" onClick={close}>
            {isBusy ? 'Close' : dismissal}
          </button>
          <button type="submit" class={isDestructive ? 'danger' : 'main'} disabled={isBusy}>
            {marked(verb)}
          </button>
        </div>
      </form>
    </dialog>
  );
}

function Command({ text }: { readonly text: string }): VNode {
  return (
    <p class="command">
      <span class="muted">Equivalent command:</span> <Code text={text} />
    </p>
  );
}

function hasInput(open: OpenDialog | undefined): boolean {
  return open?.action.fields?.some((field) => open.values[field.name] !== startOf(field)) === true;
}

function startOf({ value, choices }: Field): string {
  return value ?? choices?.[0]?.value ?? '';
}

interface FieldProps {
  readonly field: Field;
  readonly value: string;
  readonly onValue: (value: string) => void;
}

function FieldInput({ field, value, onValue }: FieldProps): VNode {
  const { name, label, hint, kind = 'text', choices, isOptional = false } = field;
  const id = `field-${name}`;
  const common = {
    id,
    name,
    value,
    required: !isOptional,
    'aria-describedby': hint === undefined ? undefined : `${id}-hint`,
    onInput: (event: { currentTarget: { value: string } }) => onValue(event.currentTarget.value),
  };
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {choices !== undefined ? (
        <select {...common}>
          {choices.map((choice) => (
            <option key={choice.value} value={choice.value}>
              {marked(choice.label)}
            </option>
          ))}
        </select>
      ) : kind === 'lines' ? (
        <TextArea {...common} rows={8} onValue={onValue} />
      ) : kind === 'password' ? (
        <input {...common} type="password" autocomplete="new-password" />
      ) : (
        <input
          {...common}
          type="text"
          inputMode={kind === 'number' ? 'numeric' : 'text'}
          autocomplete="off"
          spellcheck={false}
        />
      )}
      {hint !== undefined && (
        <p class="hint" id={`${id}-hint`}>
          {hint}
        </p>
      )}
    </div>
  );
}
