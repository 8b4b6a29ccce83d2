import { afterEach, expect, test } from 'vitest';
import { discoverMembers } from './discovery-srv.ts';
import { NameServer, type Zone } from './testing/name-server.ts';

let server: NameServer | undefined;
afterEach(() => server?.close());

const addresses: Readonly<Record<string, string>> = {
  'm1.example': '10.0.0.1',
  one: '10.0.0.1',
  'm2.example': '10.0.0.2',
};

async function discovered(zone: Zone, advertised: string, serviceName = '') {
  server = await NameServer.open(zone);
  const resolver = server.resolver();
  return discoverMembers(
    { domain: 'example', serviceName },
    { name: 'm', advertisePeerUrls: [advertised] },
    {
      resolveSrv: (name) => resolver.resolveSrv(name),
      resolveHost: async (host) => {
        if (addresses[host] === undefined) throw new Error('no such host');
        return [addresses[host]];
      },
    },
  );
}

const members = [
  ['m1.example', 2380],
  ['m2.example', 2380],
  ['m3.example', 2380],
] as const;

test('reads the initial members from SRV records and identifies this member by address', async () => {
  expect(await discovered({ '_etcd-server._tcp.example': members }, 'http://one:2380')).toEqual([
    { name: 'm', peerUrls: ['http://m1.example:2380'] },
    { name: 'http://m2.example:2380', peerUrls: ['http://m2.example:2380'] },
    { name: 'http://m3.example:2380', peerUrls: ['http://m3.example:2380'] },
  ]);
});

test('also looks up TLS records, using the service name suffix', async () => {
  const zone = { '_etcd-server-ssl-blue._tcp.example': members.slice(0, 1), '_etcd-server._tcp.example': members };
  expect(await discovered(zone, 'https://one:2380', 'blue')).toEqual([
    { name: 'm', peerUrls: ['https://m1.example:2380'] },
  ]);
});

test.each([
  [{}, 'no DNS SRV records for _etcd-server-ssl._tcp.example and _etcd-server._tcp.example'],
  [
    { '_etcd-server._tcp.example': members, '_etcd-server-ssl._tcp.example': 'broken' },
    'error querying DNS SRV records for _etcd-server-ssl._tcp.example: querySrv ESERVFAIL',
  ],
  [{ '_etcd-server._tcp.example': members.slice(1) }, 'cannot find local etcd member "m" in SRV records'],
] as [Zone, string][])('rejects %j', async (zone, message) => {
  await expect(discovered(zone, 'http://one:2380')).rejects.toThrow(`error setting up initial cluster: ${message}`);
});
