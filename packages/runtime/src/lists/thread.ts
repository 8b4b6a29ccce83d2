/** A thread that reads and encodes rows of long lists (`list-threads.ts` starts it). */
import { constants, getPriority, platform, setPriority } from 'node:os';
import { parentPort } from 'node:worker_threads';
import { RowFinder, readerOf } from '@quorate/backend';
import { type RowList, RowListEncoder } from '@quorate/mvcc';
import { crc32c } from '@quorate/wal';
import type { ListAnswer, ListOrder } from './messages.ts';

/** Above that of the process: where processors are short, lists wait and writes do not. */
const niceness = 5;

const encoder = new RowListEncoder(crc32c);
let file: { readonly id: number; readonly rows: RowFinder } | undefined;

function rowsOf({ descriptor, fileId }: ListOrder): RowFinder {
  if (file?.id !== fileId) {
    file = { id: fileId, rows: new RowFinder(readerOf(descriptor)) };
  }
  file.rows.refresh();
  return file.rows;
}

function answer(order: ListOrder): RowList | undefined {
  try {
    return encoder.encode(rowsOf(order), order);
  } catch {
    // The member's own thread reads these rows, and says what is wrong.
    return undefined;
  }
}

/** On Linux, 0 means the calling thread alone, elsewhere all of the process. */
function giveWay(): void {
  if (platform() !== 'linux') return;
  try {
    setPriority(0, Math.min(getPriority(0) + niceness, constants.priority.PRIORITY_LOW));
  } catch {
    // It may be forbidden.
  }
}

giveWay();
const port = parentPort!;
port.postMessage('ready');
port.on('message', (order: ListOrder) => {
  const list: ListAnswer = answer(order);
  port.postMessage(list, list === undefined ? [] : [list.bytes.buffer as ArrayBuffer]);
});
