/** The form that selects a namespace, or one queue or collection in it. */
import type { VNode } from 'preact';
import { type ByteString, fromText, toLossyText } from '../text/bytes.ts';

interface SearchProps {
  readonly kind: 'Queue' | 'Collection';
  readonly namespace: ByteString;
  readonly urlOf: (namespace: ByteString, name: ByteString) => string;
}

/** The name field is for users who have permission for only that queue or collection. */
export function NamespaceSearch({ kind, namespace, urlOf }: SearchProps): VNode {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    location.hash = urlOf(fromText(String(fields.get('namespace'))), fromText(String(fields.get('name'))));
  };
  return (
    <form class="search" onSubmit={submit}>
      <label>
        Namespace prefix
        <input
          name="namespace"
          defaultValue={toLossyText(namespace)}
          placeholder="none"
          spellcheck={false}
          autocomplete="off"
        />
      </label>
      <label>
        {kind} name
        <input name="name" placeholder={`all ${kind.toLowerCase()}s`} spellcheck={false} autocomplete="off" />
      </label>
      <button type="submit">Show</button>
    </form>
  );
}
