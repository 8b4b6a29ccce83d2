/** Connects to the Redis primary through the sentinels on the ports in `PORTS`. */
import { env } from 'node:process';
import { Redis } from 'ioredis';

const ports = env['PORTS']!.split(',').map(Number);
const sentinels = ports.map((port) => ({ host: '127.0.0.1', port }));

export const redis: Redis = new Redis({ name: 'main', sentinels, enableAutoPipelining: true });
// ioredis reconnects automatically.
redis.on('error', () => {});
