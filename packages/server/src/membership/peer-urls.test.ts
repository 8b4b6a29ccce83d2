import { KvError } from '@quorate/proto';
import { describe, expect, test } from 'vitest';
import { checkedPeerUrls, sortedPeerUrls } from './peer-urls.ts';

test('trims URLs and optionally sorts them', () => {
  const given = [' http://b:2', 'HTTP://a.example:1 ', 'http://[::1]:3'];
  expect(checkedPeerUrls(given)).toEqual(['http://b:2', 'http://a.example:1', 'http://[::1]:3']);
  expect(sortedPeerUrls(given)).toEqual(['http://[::1]:3', 'http://a.example:1', 'http://b:2']);
});

describe('rejects unusable peer URLs', () => {
  test.each([
    [[]],
    [['']],
    [['a:1']],
    [['http://a']],
    [['http://:1']],
    [['http://a:b']],
    [['http://a:65536']],
    [['http://a:1/']],
    [['http://a:1/path']],
    [['http://a:1?x']],
    [['http://user@a:1']],
    [['http://::1:1']],
    [['unix://a:1']],
    [['http://127.0.0.256:1']],
    [['http://[:::]:1']],
    [['http://a|b:1']],
    [['http://a\\b:1']],
    [['http://a:1', 'http://b']],
  ])('%j', (urls) => {
    expect(() => checkedPeerUrls(urls)).toThrow(new KvError('memberBadUrls'));
  });
});

test('accepts https peer URLs', () => {
  expect(checkedPeerUrls(['HTTPS://b:1', 'http://a:1'])).toEqual(['https://b:1', 'http://a:1']);
});
