/** A text area that keeps the line endings of its value, and of what is pasted into it. */
import type { Ref, VNode } from 'preact';
import { useRef } from 'preact/hooks';
import { edited, normalized } from '../text/line-endings.ts';

interface TextAreaProps {
  readonly id: string;
  readonly value: string;
  readonly onValue: (value: string) => void;
  readonly rows: number;
  readonly readOnly?: boolean;
  readonly ref?: Ref<HTMLTextAreaElement>;
}

export function TextArea({ value, onValue, ...attributes }: TextAreaProps): VNode {
  const inserted = useRef('');
  return (
    <textarea
      {...attributes}
      spellcheck={false}
      value={normalized(value)}
      onBeforeInput={({ data }) => {
        inserted.current = data ?? '';
      }}
      onInput={({ currentTarget: area }) =>
        onValue(edited(value, area.value, { text: inserted.current, end: area.selectionEnd }))
      }
    />
  );
}
