/**
 * Builds a large range response in one buffer, for an embedded handle that is short of memory.
 * Joining pieces would take twice the size of the response.
 */
import type { Clock, Steps } from '@quorate/base';
import type { MemberMemory } from '../common/member-memory.ts';
import { responseTooLarge } from '../consensus/reply.ts';
import { encodedBytesMax, type RangeReader } from './range-reader.ts';
import type { ReadSteps } from './sliced-read.ts';

/** Free space in front of a whole list, in which the relay to another thread writes its header. */
const headroomBytes = 32;
/**
 * A list of at least `largeBytes` gets a buffer of at least `mappedBytes`, whose unused end takes no
 * memory. glibc returns a block of that size to the kernel when it is freed, and V8 starts a collection
 * after two of them, so a series of lists leaves little garbage in the application.
 */
const largeBytes = 8 * 1024 * 1024;
const mappedBytes = 33 * 1024 * 1024;
/** How often, and how many times, a list checks whether garbage has been collected for it. */
const garbageWait = { intervalMs: 100, checksMax: 30 } as const;

/** Waits until `rowBytes` fit in the memory that is measured as free. Throws StatusError otherwise. */
export function* waitForFreeMemory(memory: MemberMemory, clock: Clock, rowBytes: number): ReadSteps<void> {
  for (let checks = 0; !memory.fitsWholeResponse(rowBytes); checks++) {
    if (checks === garbageWait.checksMax || !memory.collectFor(rowBytes)) throw responseTooLarge();
    yield (resume) => clock.after(garbageWait.intervalMs, resume);
  }
}

/** Returns the response for a counted range. `rowBytes` is from `measureRange`. */
export function* readWholeList(reader: RangeReader, head: Buffer, rowBytes: number): Steps<Buffer> {
  const tail = reader.tail();
  const sizeBytes = headroomBytes + head.length + encodedBytesMax(rowBytes) + tail.length;
  const target = Buffer.alloc(sizeBytes < largeBytes ? sizeBytes : Math.max(sizeBytes, mappedBytes));
  target.set(head, headroomBytes);
  let end = headroomBytes + head.length;
  for (; ; yield) {
    end = reader.encodeInto(reader.select(), target, end);
    if (reader.isDone) break;
  }
  target.set(tail, end);
  return target.subarray(headroomBytes, end + tail.length);
}
