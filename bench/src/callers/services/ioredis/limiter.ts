/** A rate limiter built on rate-limiter-flexible. */
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { limit } from '../service.ts';
import { redis } from './connect.ts';

const limiter = new RateLimiterRedis({ storeClient: redis, ...limit });

export async function consume(key: string): Promise<void> {
  await limiter.consume(key);
}
