import { StartError } from '@quorate/server';
import { expect, test } from 'vitest';
import { initialMembers } from './initial-cluster.ts';

const flags = { name: 'a', initialCluster: 'a=http://x:1,b=http://y:2', advertisePeerUrls: 'http://x:1' };

test('takes the members from --initial-cluster and sorts their URLs', () => {
  expect(initialMembers(flags)).toEqual([
    { name: 'a', peerUrls: ['http://x:1'] },
    { name: 'b', peerUrls: ['http://y:2'] },
  ]);
  const tls = { ...flags, initialCluster: 'a=https://x:1', advertisePeerUrls: 'https://x:1' };
  expect(initialMembers(tls)).toEqual([{ name: 'a', peerUrls: ['https://x:1'] }]);
  const two = { ...flags, initialCluster: 'a=http://x:2,a=http://x:1', advertisePeerUrls: 'http://x:2,http://x:1' };
  expect(initialMembers(two)).toEqual([{ name: 'a', peerUrls: ['http://x:1', 'http://x:2'] }]);
});

test.each([
  ['omit the local member', { name: 'c' }, 'couldn\'t find local name "c" in the initial cluster configuration'],
  ['repeat a URL', { initialCluster: 'a=http://x:1,b=http://x:1' }, 'has duplicate url'],
  [
    'disagree about the advertised URLs',
    { advertisePeerUrls: 'http://x:2' },
    '--initial-cluster has a=http://x:1 but --initial-advertise-peer-urls=http://x:2',
  ],
  [
    'are not name=URL pairs',
    { initialCluster: 'http' },
    '--initial-cluster must be a comma-separated list of name=http://host:port',
  ],
  ['contain an invalid URL', { initialCluster: 'a=x' }, '--initial-cluster: "x" is not a list of URLs'],
  ['advertise an invalid URL', { advertisePeerUrls: '' }, '--initial-advertise-peer-urls: "" is not a list'],
])('rejects initial cluster flags that %s', (_, wrong, message) => {
  const attempt = (): unknown => initialMembers({ ...flags, ...wrong });
  expect(attempt).toThrow(StartError);
  expect(attempt).toThrow(message);
});
