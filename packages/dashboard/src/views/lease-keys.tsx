/** Lists the keys of a lease: a few at first, and all of them on request. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { Key } from '../components/text.tsx';
import type { ByteString } from '../text/bytes.ts';
import { count, counted } from '../text/format.ts';
import { keyUrl } from './key-url.ts';

/** The number of keys that one click adds. */
const stepMax = 1_000;

interface LeaseKeysProps {
  readonly keys: readonly ByteString[];
  /** The number of keys to show at first. */
  readonly first: number;
  /** Omits the links, which would change the view behind a dialog. */
  readonly isPlain?: boolean;
}

export function LeaseKeys({ keys, first, isPlain = false }: LeaseKeysProps): VNode {
  const [shown, setShown] = useState(first);
  const hidden = keys.length - shown;
  return (
    <>
      {keys.slice(0, shown).map((key) => (
        <div key={key}>
          {isPlain ? (
            <Key bytes={key} />
          ) : (
            <a href={keyUrl(key)}>
              <Key bytes={key} />
            </a>
          )}
        </div>
      ))}
      {hidden > 0 && (
        <button type="button" class="small" onClick={() => setShown(shown + stepMax)}>
          Show {hidden > stepMax && `${count(stepMax)} of `}
          {counted(hidden, 'more key')}
        </button>
      )}
    </>
  );
}
