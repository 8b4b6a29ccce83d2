import { describe, expect, test } from 'vitest';
import { parseUrl, parseUrls } from './urls.ts';

describe('URL parsing', () => {
  test.each([
    ['http://127.0.0.1:2379', '127.0.0.1', 2379],
    ['http://localhost:0', 'localhost', 0],
    ['http://[::1]:2379', '::1', 2379],
    ['http://:2379', '', 2379],
    ['http://host.example:80', 'host.example', 80],
  ])('parses the host and port of %s', (text, host, port) => {
    expect(parseUrl(text)).toEqual({ text, scheme: text.slice(0, text.indexOf(':')), host, port });
  });

  // Messages recorded from etcd 3.5.30.
  test.each([
    ['ftp://127.0.0.1:2379', 'URL scheme must be http, https, unix, or unixs: ftp://127.0.0.1:2379'],
    ['localhost:2379', 'URL scheme must be http, https, unix, or unixs: localhost:2379'],
    ['nonsense', 'URL scheme must be http, https, unix, or unixs: nonsense'],
    ['', 'URL scheme must be http, https, unix, or unixs: '],
    ['127.0.0.1:2379', 'parse "127.0.0.1:2379": first path segment in URL cannot contain colon'],
    ['http://127.0.0.1', 'URL address does not have the form "host:port": http://127.0.0.1'],
    ['http://127.0.0.1:x', 'parse "http://127.0.0.1:x": invalid port ":x" after host'],
    ['http://127.0.0.1:2379/x', 'URL must not contain a path: http://127.0.0.1:2379/x'],
    ['http://127.0.0.1:2379/', 'URL must not contain a path: http://127.0.0.1:2379/'],
  ])('rejects %s with the same message as etcd', (text, message) => {
    expect(() => parseUrl(text)).toThrow(message);
  });

  test.each([
    ['unix:///run/kvd.sock', 'unix', '/run/kvd.sock'],
    ['unixs:///run/kvd.sock', 'unixs', '/run/kvd.sock'],
    ['unix://localhost:m1', 'unix', 'localhost:m1'],
  ])('parses %s as a Unix socket', (text, scheme, path) => {
    expect(parseUrl(text)).toEqual({ text, scheme, host: '', port: 0, path });
    expect(() => parseUrl(`${scheme}://`)).toThrow('URL must name a socket');
  });

  test('rejects a port above 65535', () => {
    expect(() => parseUrl('http://127.0.0.1:65536')).toThrow('invalid port');
  });
});

test('sorts and deduplicates a URL list', () => {
  const list = parseUrls('http://b:1, http://a:2,http://b:1');
  expect(list.map((url) => url.text)).toEqual(['http://a:2', 'http://b:1']);
  expect(parseUrls('')).toEqual([]);
});
