import { expect, test } from 'vitest';
import { reachableUrls } from './peer-address.ts';
import { peerFinder } from './peer-lookup.ts';

const names: Readonly<Record<string, readonly string[]>> = {
  kvd: ['10.0.0.1', '10.0.0.2'],
  six: ['fd00::1', 'fd00::2'],
};
const lookup = (host: string): Promise<readonly string[]> =>
  names[host] === undefined ? Promise.reject(new Error('no such host')) : Promise.resolve(names[host]);

test.each([
  ['kvd', ['https://10.0.0.1:2380', 'https://10.0.0.2:2380']],
  ['http://kvd:7', ['http://10.0.0.1:7', 'http://10.0.0.2:7']],
  ['six:1', ['https://[fd00::1]:1', 'https://[fd00::2]:1']],
  ['[fd00::3]', ['https://[fd00::3]:2380']],
  ['10.0.0.9:2', ['https://10.0.0.9:2']],
  // A name with one address is kept, because certificates contain it. So is an unresolvable name.
  ['m1:2380', ['https://m1:2380']],
])('resolves %s to %j', async (address, urls) => {
  expect(await peerFinder([address], 'https', lookup)()).toEqual(urls);
});

test.each(['', 'a b', 'ftp://a', 'a:b', 'a:70000', 'http://a/b', 'fd00::3'])('rejects %j', (address) => {
  expect(() => peerFinder([address], 'http', lookup)).toThrow(
    'is not a valid address: use host, host:port or http://host:port',
  );
});

test('advertises the host name for a wildcard listen address', () => {
  const urls = ['http://0.0.0.0:2380', 'https://[::]:1', 'http://10.0.0.1:2380'];
  expect(reachableUrls(urls, 'm1')).toEqual(['http://m1:2380', 'https://m1:1', 'http://10.0.0.1:2380']);
});
