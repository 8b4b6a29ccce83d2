/** Shows which folders and keys use the most space. The estimate is computed only on request. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { rangeReader } from '../api/gateway.ts';
import { useLive, useRequest } from '../components/hooks.ts';
import { type Column, Loaded, Table } from '../components/layout.tsx';
import { Key } from '../components/text.tsx';
import { largest, type Usage } from '../keys/largest.ts';
import { count, short, size } from '../text/format.ts';
import { filterOf, keysUrl, keyUrl } from './key-url.ts';

const shownMax = 8;

export function LargestKeys(): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <div class="spaced">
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

const columns: readonly Column<Usage>[] = [
  {
    title: 'Folder or key',
    cell: ({ path, isFolder, isRest }) => (
      <>
        {isRest && 'other keys in '}
        <a href={isFolder ? keysUrl(filterOf({ prefix: path })) : keyUrl(path)}>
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
  const found = useRequest((signal) => largest(rangeReader(signal), compacted), []);
  return (
    <Loaded of={found}>
      {({ entries, isComplete }) => (
        <>
          <Table
            label="Largest folders and keys"
            rows={entries.slice(0, shownMax)}
            keyOf={({ path }) => path}
            empty="There are no keys."
            columns={columns}
          />
          <p class="muted">
            Estimated from a sample of each folder, excluding the history of deleted keys.{' '}
            {!isComplete && 'Not all folders were examined.'}
          </p>
        </>
      )}
    </Loaded>
  );
}
