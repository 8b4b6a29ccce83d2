/** Shows a value as text, indented JSON or a hex dump, defaulting to the best format for it. */
import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { LongText } from '../components/text.tsx';
import { type ByteString, toText } from '../text/bytes.ts';
import { hexLines } from '../text/hex.ts';
import { indented } from '../text/json.ts';

type Form = 'text' | 'json' | 'hex';

const titles: Readonly<Record<Form, string>> = { text: 'Text', json: 'JSON', hex: 'Hex' };

export function Value({ bytes }: { readonly bytes: ByteString }): VNode {
  const texts = useMemo(() => {
    const text = toText(bytes);
    return { text, json: text === undefined ? undefined : indented(text) };
  }, [bytes]);
  const [selected, setSelected] = useState<Form>();
  const forms = (['text', 'json', 'hex'] as const).filter((form) => form === 'hex' || texts[form] !== undefined);
  const form =
    selected !== undefined && forms.includes(selected) ? selected : texts.json !== undefined ? 'json' : forms[0]!;
  if (bytes === '') return <p class="empty">The value is empty.</p>;
  return (
    <>
      <fieldset class="forms">
        <legend class="visually-hidden">Show as</legend>
        {forms.map((one) => (
          <button key={one} type="button" class="small" aria-pressed={one === form} onClick={() => setSelected(one)}>
            {titles[one]}
          </button>
        ))}
      </fieldset>
      <LongText key={form} label="Value" text={form === 'hex' ? hexLines(bytes) : texts[form]!} />
    </>
  );
}
