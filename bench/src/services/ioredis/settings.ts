/** Live settings, stored in a hash. Each change is published to all processes. */
import { redis } from './connect.ts';

export const settings: Map<string, unknown> = new Map();

export async function set(name: string, value: unknown): Promise<void> {
  await redis.multi().hset('settings', name, JSON.stringify(value)).publish('settings', name).exec();
}

async function read(name: string): Promise<void> {
  const value = await redis.hget('settings', name);
  if (value !== null) settings.set(name, JSON.parse(value));
}

async function readAll(): Promise<void> {
  for (const [name, value] of Object.entries(await redis.hgetall('settings'))) settings.set(name, JSON.parse(value));
}

// A subscriber connection cannot run other commands, and misses messages while disconnected.
const listener = redis.duplicate();
listener.on('message', (_channel, name) => read(name));
await listener.subscribe('settings');
listener.on('ready', readAll);
await readAll();
