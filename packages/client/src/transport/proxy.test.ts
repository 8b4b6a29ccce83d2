import { expect, test } from 'vitest';
import type { ProxyVariables } from '../common/system.ts';
import { parseEndpoint } from './endpoint.ts';
import { proxyOf } from './proxy.ts';

const proxy = { host: 'proxy.example', port: 3128, credentials: undefined };
const HTTPS_PROXY = 'http://proxy.example:3128';

test.each<[string, ProxyVariables & Record<string, string>, unknown]>([
  ['capitals', { HTTPS_PROXY }, proxy],
  ['a lowercase variable', { https_proxy: HTTPS_PROXY }, proxy],
  ['a URL without a scheme', { HTTPS_PROXY: 'proxy.example:3128' }, proxy],
  [
    'a URL with credentials',
    { HTTPS_PROXY: 'http://me:s%40fe@proxy.example' },
    { ...proxy, port: 80, credentials: 'me:s@fe' },
  ],
  ['only http_proxy, which is ignored', { http_proxy: HTTPS_PROXY, HTTP_PROXY: HTTPS_PROXY }, undefined],
  ['nothing', {}, undefined],
])('resolves the proxy from %s', (_how, env, expected) => {
  expect(proxyOf(parseEndpoint('db.example:2379'), env)).toEqual(expected);
});

test.each(['127.0.0.1:2379', 'localhost:2379', '[::1]:2379', 'unix:///run/db'])(
  'bypasses the proxy for an endpoint at %s',
  (endpoint) => {
    expect(proxyOf(parseEndpoint(endpoint), { HTTPS_PROXY })).toBeUndefined();
  },
);

test.each([
  ['db.example:2379', 'other.example, db.example', true],
  ['db.example:2379', 'example', true],
  ['db.example:2379', '.example', true],
  ['db.example:2379', '*.example', true],
  ['db.example:2379', '*', true],
  ['db.example:2379', 'db.example:2379', true],
  ['db.example:2379', 'db.example:2380', false],
  ['db.example:2379', '.db.example', false],
  ['db.example:2379', 'b.example', false],
  ['db.example:2379', '', false],
  ['10.1.2.3:2379', '10.0.0.0/8', true],
  ['10.1.2.3:2379', '10.1.2.3', true],
  ['10.1.2.3:2379', '10.2.0.0/16,2.3', false],
  ['[fd00::5]:2379', 'fd00::/8', true],
  ['[fd00::5]:2379', 'fd00::5', true],
])('bypasses the proxy for %s with NO_PROXY=%s: %s', (endpoint, list, isLeftOut) => {
  for (const name of ['NO_PROXY', 'no_proxy']) {
    expect(proxyOf(parseEndpoint(endpoint), { HTTPS_PROXY, [name]: list }) === undefined).toBe(isLeftOut);
  }
});

test.each(['https://me:s3cret@proxy.example', 'http://me:s3cret/@x@proxy.example:x', 'me:s3cret@proxy.example:x'])(
  'does not print the password of %s',
  (url) => {
    const select = (): unknown => proxyOf(parseEndpoint('db.example:1'), { HTTPS_PROXY: url });
    expect(select).toThrow(/: "(?:https?:\/\/)?\*\*\*@proxy\.example(?::x)?"$/);
  },
);

test('rejects an invalid proxy URL and names the environment variable', () => {
  const env = { HTTPS_PROXY: 'socks5://proxy.example' };
  expect(() => proxyOf(parseEndpoint('db.example:1'), env)).toThrow('HTTPS_PROXY is not http://host:port');
});

test('keeps a percent sign in a password that starts no escape', () => {
  const env = { HTTPS_PROXY: 'http://me:50%off%21@proxy.example' };
  expect(proxyOf(parseEndpoint('db.example:1'), env)?.credentials).toBe('me:50%off!');
});
