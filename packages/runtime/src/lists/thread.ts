/** Entry point of the worker threads that read and encode the rows of large ranges. */
import { constants, getPriority, platform, setPriority } from 'node:os';
import { type RowFinder, rowFinder } from '@quorate/backend';
import { type RowList, RowListEncoder } from '@quorate/mvcc';
import { acceleratedCrc32c } from '../platform/native-crc.ts';
import { parentThread } from '../thread-port.ts';
import type { ListRequest, ListResponse } from './messages.ts';

/** Added to the process's nice value, so that writes take priority when CPU is scarce. */
const niceness = 5;

const encoder = new RowListEncoder(acceleratedCrc32c());
let file: { readonly id: number; readonly rows: RowFinder } | undefined;

function rowsOf({ source }: ListRequest): RowFinder {
  if (file?.id !== source.id) file = { id: source.id, rows: rowFinder(source) };
  file.rows.refresh();
  return file.rows;
}

function respond(request: ListRequest): RowList | undefined {
  try {
    return encoder.encode(rowsOf(request), request);
  } catch {
    // The main thread rereads these rows and reports the error.
    return undefined;
  }
}

/** Lowers this thread's priority. Only on Linux does pid 0 mean the thread, not the process. */
function lowerPriority(): void {
  if (platform() !== 'linux') return;
  try {
    setPriority(0, Math.min(getPriority(0) + niceness, constants.priority.PRIORITY_LOW));
  } catch {
    // Changing the priority may not be permitted.
  }
}

lowerPriority();
const parent = parentThread<undefined, ListRequest, ListResponse | 'ready'>();
parent.post('ready');
parent.listen((request) => {
  const list = respond(request);
  parent.post(list, list === undefined ? [] : [list.bytes.buffer as ArrayBuffer]);
});
