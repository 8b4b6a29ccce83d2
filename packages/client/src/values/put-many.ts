/** Writes many keys with bounded concurrency. */
import { Notifier } from '@quorate/base';

/** Maximum writes in flight. */
const inFlightMax = 1_000;

/**
 * Calls `put` for each entry. After a failure it starts no more writes, waits for those in flight,
 * and rejects with the first error.
 */
export async function putMany<Entry>(
  entries: Iterable<Entry> | AsyncIterable<Entry>,
  put: (entry: Entry) => Promise<unknown>,
): Promise<void> {
  const failures: unknown[] = [];
  let inFlight = 0;
  const fewer = new Notifier();
  const begin = async (entry: Entry): Promise<void> => {
    inFlight++;
    try {
      await put(entry);
    } catch (error) {
      failures.push(error);
    } finally {
      inFlight--;
      fewer.notify();
    }
  };
  for await (const entry of entries) {
    if (failures.length > 0) break;
    void begin(entry);
    while (inFlight >= inFlightMax) await fewer.wait();
  }
  while (inFlight > 0) await fewer.wait();
  if (failures.length > 0) throw failures[0];
}
