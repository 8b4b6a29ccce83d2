/** Follows a range of a queue's keys for a worker, which handles errors by starting over. */
import { ClosedError, type ValueSpace } from '@quorate/client';
import { RangeFollower } from '@quorate/client/internal';

/** The timing of every range that a worker follows. */
export const followTiming = { readTimeoutMs: 30_000, progressIntervalMs: 10_000 } as const;

/** Keeps `consumer` current until the signal is aborted. Rejects when a request fails. */
export async function followRange(
  db: ValueSpace,
  prefix: string,
  consumer: ConstructorParameters<typeof RangeFollower>[1],
  signal: AbortSignal,
): Promise<void> {
  const onProblem = (error: unknown): void => {
    if (error !== undefined) throw error;
  };
  const options = { prefix: Buffer.from(prefix), signal, onProblem, ...followTiming };
  await new RangeFollower(db, consumer, options).follow();
  if (!signal.aborted) throw new ClosedError();
}
