import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { open } from 'quorate';
import { buildApp } from './app.ts';

const db = await open({ inMemory: true });
const [here, there] = await Promise.all([buildApp(db), buildApp(db)]);
after(async () => {
  await Promise.all([here.close(), there.close()]);
  await db.close();
});

test('shares a login between replicas, and rejects a conflicting edit', async () => {
  const login = await here.inject({ method: 'POST', url: '/login', payload: { user: 'ada' } });
  const cookies = Object.fromEntries(login.cookies.map(({ name, value }) => [name, value]));
  const edit = async (payload: object, headers = {}) => {
    const { statusCode } = await there.inject({ method: 'PUT', url: '/settings/theme', payload, headers, cookies });
    return statusCode;
  };

  assert.equal(await edit({ dark: true }), 204);
  const { headers } = await here.inject('/settings/theme');
  const seen = { 'if-match': headers.etag };
  assert.equal(await edit({ dark: false }, seen), 204);
  assert.equal(await edit({ dark: true }, seen), 412);
  const setting = await here.inject('/settings/theme');
  assert.deepEqual(setting.json(), { value: { dark: false }, editedBy: 'ada' });
  assert.equal(await edit({ dark: true }, { 'if-match': 'yesterday' }), 400);
});

test('rejects an edit without a login', async () => {
  const { statusCode } = await here.inject({ method: 'PUT', url: '/settings/theme', payload: {} });
  assert.equal(statusCode, 401);
});

test('is healthy', async () => {
  assert.equal((await here.inject('/health')).statusCode, 200);
});
