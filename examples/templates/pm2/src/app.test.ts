import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, test } from 'node:test';
import { open } from 'quorate';
import { buildApp } from './app.ts';

const db = await open({ inMemory: true });
const server = buildApp(db).listen(0, '127.0.0.1');
await once(server, 'listening');
const address = server.address();
assert(typeof address === 'object' && address !== null);
const url = `http://127.0.0.1:${address.port}`;
after(async () => {
  server.close();
  await db.close();
});

test('gives concurrent requests different numbers', async () => {
  const take = async () => (await fetch(`${url}/tickets`, { method: 'POST' })).text();
  const tickets = await Promise.all([take(), take(), take()]);
  assert.deepEqual(tickets.sort(), ['{"number":1}\n', '{"number":2}\n', '{"number":3}\n']);
});

test('is healthy', async () => {
  assert.equal((await fetch(`${url}/health`)).status, 200);
});
