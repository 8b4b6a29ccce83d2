/** A pino logger, such as Fastify's `app.log`, works as the `logger` option. */

import { Client, open } from '@quorate/quorate';
import { pino } from 'pino';
import { expect, test, vi } from 'vitest';
import { freePorts } from '../support/ports.ts';

function recordingLogger() {
  const lines: unknown[] = [];
  const logger = pino({ level: 'debug' }, { write: (line) => void lines.push(JSON.parse(line)) }).child({
    app: 'shop',
  });
  return { lines, logger };
}

test('an embedded member logs its fields', async () => {
  const { lines, logger } = recordingLogger();
  await using _db = await open({ inMemory: true, logger });
  expect(lines).toContainEqual(
    expect.objectContaining({ app: 'shop', msg: expect.stringContaining('leader'), term: expect.any(Number) }),
  );
});

test('a client logs its fields', async () => {
  const { lines, logger } = recordingLogger();
  const endpoint = `127.0.0.1:${(await freePorts(1))[0]}`;
  await using client = new Client({ endpoints: [endpoint], logger });
  client.kv.get('key').catch(() => {});
  const line = expect.objectContaining({ app: 'shop', msg: 'endpoint failed', endpoint });
  await vi.waitFor(() => expect(lines).toContainEqual(line), { timeout: 30_000 });
});
