import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { after, test } from 'node:test';
import { open, TestClock } from 'quorate';
import { buildApp } from './app.ts';

const clock = new TestClock();
const db = await open({ inMemory: true, clock });
const app = buildApp(db);

let status = 503;
const received: unknown[] = [];
const receiver = createServer((request, response) => {
  received.push(request.headers['idempotency-key']);
  response.writeHead(status).end();
}).listen(0, '127.0.0.1');
await once(receiver, 'listening');

after(async () => {
  await app.close();
  receiver.close();
  await db.close();
});

test('tries a failing delivery five times, keeps it, and delivers it later', async () => {
  const address = receiver.address();
  assert(typeof address === 'object' && address !== null);
  const payload = { url: `http://127.0.0.1:${address.port}`, event: { paid: true } };
  const { id } = (await app.inject({ method: 'POST', url: '/deliveries', payload })).json();

  const counts = async () => (await app.inject('/health')).json();
  while ((await counts()).dead === 0) await clock.advance(1_000);
  assert.deepEqual(received, Array(5).fill(id));
  const [dead] = (await app.inject('/dead')).json();
  assert.match(dead.error.message, /returned 503/);

  status = 200;
  await app.inject({ method: 'POST', url: `/dead/${id}/retry` });
  while (received.length < 6) await clock.advance(1_000);
  while ((await counts()).active > 0) await clock.advance(100);
  assert.deepEqual(await counts(), { ready: 0, delayed: 0, active: 0, dead: 0 });
});
