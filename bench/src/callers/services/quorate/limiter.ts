/** A rate limiter built on quorate's `RateLimiter`. */
import { RateLimiter } from 'quorate/rate-limiter';
import { limit } from '../service.ts';
import { db } from './connect.ts';

const limiter = new RateLimiter(db, 'requests', limit);

export async function consume(key: string): Promise<void> {
  if (!(await limiter.consume(key)).isAllowed) throw new Error(`${key} exceeded its rate limit`);
}
