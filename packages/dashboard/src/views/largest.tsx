/** Shows which folders and keys use the most space. The estimate is computed only on request. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { call } from '../api/gateway.ts';
import type { RangeAnswer } from '../api/messages.ts';
import { largest, type Part } from '../keys/largest.ts';
import { useAnswer, useLive } from '../parts/hooks.ts';
import { Answer, type Column, Table } from '../parts/layout.tsx';
import { Key } from '../parts/text.tsx';
import { count, short, size } from '../text/format.ts';
import { keyAddress, keysAddress, placeOf } from './key-address.ts';

const shownMax = 8;

export function LargestParts(): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <div class="apart">
      {isOpen ? (
        <Found />
      ) : (
        <button type="button" class="small" onClick={() => setOpen(true)}>
          Show largest keys
        </button>
      )}
    </div>
  );
}

const columns: readonly Column<Part>[] = [
  {
    title: 'Folder or key',
    cell: ({ path, isFolder, isRest }) => (
      <>
        {isRest && 'other keys in '}
        <a href={isFolder ? keysAddress(placeOf({ prefix: path })) : keyAddress(path)}>
          <Key bytes={path} />
        </a>
      </>
    ),
  },
  { title: 'Estimated size', isNumber: true, cell: ({ bytes }) => <b>{size(bytes)}</b> },
  { title: 'Keys', isNumber: true, cell: ({ keys }) => count(keys) },
  { title: 'Versions per key', isNumber: true, cell: ({ versions }) => short(versions) },
  { title: 'Value size', isNumber: true, cell: ({ valueBytes }) => size(valueBytes) },
];

function Found(): VNode {
  const compacted = useLive().latest?.metrics.value('etcd_debugging_mvcc_compact_revision') ?? 0;
  const found = useAnswer(
    (signal) => largest((request) => call<RangeAnswer>('kv/range', request, { signal }), compacted),
    [],
  );
  return (
    <Answer of={found}>
      {({ parts, isAll }) => (
        <>
          <Table
            label="Largest folders and keys"
            rows={parts.slice(0, shownMax)}
            keyOf={({ path }) => path}
            empty="There are no keys."
            columns={columns}
          />
          <p class="quiet">
            Estimated from a sample of each folder, excluding the history of deleted keys.{' '}
            {!isAll && 'Not all folders were examined.'}
          </p>
        </>
      )}
    </Answer>
  );
}
