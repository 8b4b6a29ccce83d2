/** A lock built on quorate's `withLock`. */
import { db } from './connect.ts';

export async function withLock(name: string, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
  await db.withLock(name, ({ signal }) => work(signal));
}
