import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Server } from 'node:http';
import { after, test } from 'node:test';
import { open } from 'quorate';
import { buildApp } from './app.ts';
import { countVotes } from './votes.ts';

const db = await open({ inMemory: true });
const [here, there] = await Promise.all([serve(), serve()]);
after(async () => {
  here.server.close();
  there.server.close();
  await db.close();
});

async function serve(): Promise<{ server: Server; url: string }> {
  const server = (await buildApp(db)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = server.address();
  assert(typeof address === 'object' && address !== null);
  return { server, url: `http://127.0.0.1:${address.port}` };
}

test('counts one vote per visitor across all replicas', async () => {
  void countVotes(db, 10);
  const { headers } = await fetch(`${here.url}/vote/tea`, { method: 'PUT' });
  const cookie = headers.getSetCookie()[0]?.split(';')[0] ?? '';
  await fetch(`${there.url}/vote/coffee`, { method: 'PUT', headers: { cookie } });

  let page: unknown;
  do page = await (await fetch(there.url, { headers: { cookie } })).json();
  while (!JSON.stringify(page).includes('"coffee":1'));
  assert.deepEqual(page, { yours: 'coffee', results: { coffee: 1 } });
});

test('limits an address to ten votes per minute across all replicas', async () => {
  const vote = async ({ url }: { url: string }) => (await fetch(`${url}/vote/tea`, { method: 'PUT' })).status;
  const statuses = await Promise.all(
    [here, there].flatMap((replica) => Array.from({ length: 10 }, () => vote(replica))),
  );
  assert(statuses.includes(429));
});

test('is healthy', async () => {
  assert.equal((await fetch(`${here.url}/health`)).status, 200);
});
