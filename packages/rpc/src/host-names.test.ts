import { ManualClock } from '@quorate/base/testing';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { HostNames, type NameSources } from './host-names.ts';
import { addressesInHosts, candidateNames, readResolverFile, sortAddresses } from './name-files.ts';

const files: Readonly<Record<string, string>> = {
  '/etc/hosts': '127.0.0.1 localhost\n10.0.0.7\tkvm1.example KVM1 # the first\nfd00::7 kvm1\n',
  '/etc/resolv.conf': 'nameserver 10.0.0.53\nsearch store.svc example.\noptions timeout:1 ndots:2\n',
};

const clock = new ManualClock();

function failure(code: string): () => Promise<never> {
  return () => Promise.reject(Object.assign(new Error(`query ${code}`), { code }));
}

/**
 * Fakes DNS with addresses or an error code per name. The system resolver knows `printer.local`.
 */
function names(
  addresses: Readonly<Record<string, readonly string[] | string>>,
  others: Partial<NameSources['resolver']> = {},
) {
  const asked: string[] = [];
  const resolver = {
    resolve4: async (name: string) => {
      asked.push(name);
      const entry = addresses[name] ?? 'ENOTFOUND';
      return typeof entry === 'string' ? failure(entry)() : entry;
    },
    resolve6: failure('ENODATA'),
    resolveSrv: failure('ENOTFOUND'),
    cancel: () => {},
    ...others,
  } as unknown as NameSources['resolver'];
  const system: NameSources['system'] = async (name) =>
    name === 'printer.local' ? [{ address: '10.0.0.9', family: 4 }] : failure('ENOTFOUND')();
  return { asked, found: new HostNames({ clock, resolver, system, readFile: async (path) => files[path]! }) };
}

describe('hostname resolution', () => {
  const { platform } = process;
  const setPlatform = (value: NodeJS.Platform): void => void Object.defineProperty(process, 'platform', { value });
  beforeEach(() => setPlatform('linux'));
  afterEach(() => setPlatform(platform));

  test('uses only the system resolver on macOS', async () => {
    setPlatform('darwin');
    const { asked, found } = names({});
    expect(await found.addresses('printer.local')).toEqual([{ address: '10.0.0.9', family: 4 }]);
    expect(asked).toEqual([]);
  });

  test('uses /etc/hosts without querying DNS', async () => {
    const { asked, found } = names({});
    expect((await found.addresses('kvm1')).map(({ address }) => address)).toEqual(['10.0.0.7', 'fd00::7']);
    expect(asked).toEqual([]);
  });

  test.each([
    ['a fast response', 10, ['10.0.0.8'], 2],
    ['a slow response', 2_500, ['10.0.0.8'], 1],
    ['a timeout', 7_500, 'ETIMEOUT', 1],
    ['a canceled lookup', 2_500, 'ECANCELLED', 2],
  ])('reuses only a slow outcome, and only for a second: %s', async (_name, delayMs, entry, queries) => {
    const { asked, found } = names({ 'kvd.slow.example': entry });
    const lookUp = (ms: number): Promise<unknown> => {
      const outcome = found.addresses('kvd.slow.example').catch(String);
      clock.advance(ms);
      return outcome;
    };
    expect(await lookUp(delayMs)).toEqual(await lookUp(0));
    expect(asked).toHaveLength(queries);
    clock.advance(1_000);
    await lookUp(0);
    expect(asked).toHaveLength(queries + 1);
  });

  test('tries the search domains in order for a short name', async () => {
    const { asked, found } = names({ 'kvd.example': ['10.0.0.8'] });
    expect(await found.addresses('kvd')).toEqual([{ address: '10.0.0.8', family: 4 }]);
    expect(asked).toEqual(['kvd.store.svc', 'kvd.example']);
  });

  test('falls back to the system resolver for a name that is not in DNS', async () => {
    expect(await names({}).found.addresses('printer.local')).toEqual([{ address: '10.0.0.9', family: 4 }]);
    await expect(names({}).found.addresses('nowhere.example')).rejects.toMatchObject({ code: 'ENOTFOUND' });
  });

  test('reports a DNS timeout without falling back to the system resolver', async () => {
    const silent = { resolve4: failure('ETIMEOUT'), resolve6: failure('ETIMEOUT') };
    await expect(names({}, silent).found.addresses('printer.local')).rejects.toThrow(
      'lookup printer.local: the DNS server did not respond',
    );
  });

  test.each(['ESERVFAIL', 'EREFUSED'])('continues after a search domain fails with %s', async (code) => {
    const { found } = names({ 'kvd.store.svc': code, 'kvd.example': ['10.0.0.8'], 'printer.local.example': code });
    expect(await found.addresses('kvd')).toEqual([{ address: '10.0.0.8', family: 4 }]);
    expect(await found.addresses('printer.local')).toEqual([{ address: '10.0.0.9', family: 4 }]);
  });

  test('reports the failure of a search domain if no candidate resolves', async () => {
    const { found } = names({ 'kvd.store.svc': 'ESERVFAIL' });
    await expect(found.addresses('kvd')).rejects.toMatchObject({ code: 'ESERVFAIL', hostname: 'kvd' });
  });

  test('tries only the name as given after a search domain times out', async () => {
    const { asked, found } = names({ 'kvd.shop.store.svc': 'ETIMEOUT', 'kvd.shop': ['10.0.0.8'] });
    expect(await found.addresses('kvd.shop')).toEqual([{ address: '10.0.0.8', family: 4 }]);
    expect(asked).toEqual(['kvd.shop.store.svc', 'kvd.shop']);
  });

  test('stops trying candidates once canceled', async () => {
    const { asked, found } = names({ 'kvd.store.svc': 'ECANCELLED', kvd: ['10.0.0.8'] });
    await expect(found.addresses('kvd')).rejects.toMatchObject({ code: 'ECANCELLED' });
    expect(asked).toEqual(['kvd.store.svc']);
  });

  test('returns the addresses of one family if the query for the other fails', async () => {
    const { found } = names({ 'a.b.c': ['10.0.0.1'] }, { resolve6: failure('ETIMEOUT') });
    expect(await found.addresses('a.b.c')).toEqual([{ address: '10.0.0.1', family: 4 }]);
  });

  test('returns results in the format that net.connect requests', async () => {
    const { found } = names({ 'a.b.c': ['10.0.0.1'] });
    const one = await new Promise((resolve) => found.lookup('a.b.c', {}, (...response) => resolve(response)));
    expect(one).toEqual([null, '10.0.0.1', 4]);
    const all = await new Promise((resolve) =>
      found.lookup('a.b.c', { all: true }, (...response) => resolve(response)),
    );
    expect(all).toEqual([null, [{ address: '10.0.0.1', family: 4 }]]);
  });
});

test('resolves SRV records through a search domain', async () => {
  const records = [{ name: 'kvm1.example', port: 2379, priority: 0, weight: 0 }];
  const { found } = names(
    {},
    { resolveSrv: async (name) => (name === '_etcd-client._tcp.store.example' ? records : failure('ENOTFOUND')()) },
  );
  expect(await found.srvRecords('_etcd-client._tcp.store')).toEqual(records);
  await expect(found.srvRecords('_etcd-client._tcp.other')).rejects.toMatchObject({ code: 'ENOTFOUND' });
});

test('tries a qualified name as is first, and exclusively if it ends with a dot', () => {
  const file = readResolverFile('search a.test b.test', 'host');
  expect(candidateNames('kvm1.x', file)).toEqual(['kvm1.x', 'kvm1.x.a.test', 'kvm1.x.b.test']);
  expect(candidateNames('kvm1', file)).toEqual(['kvm1.a.test', 'kvm1.b.test', 'kvm1']);
  expect(candidateNames('kvm1.', file)).toEqual(['kvm1']);
});

test('uses the domain of the hostname if there are no search domains', () => {
  expect(readResolverFile('', 'kvm1.rack.test')).toEqual({ search: ['rack.test'], dotsMin: 1 });
  expect(readResolverFile('search .', 'kvm1.rack.test').search).toEqual([]);
});

test('matches names in the hosts file case-insensitively', () => {
  expect(addressesInHosts(files['/etc/hosts']!, 'kvm1.EXAMPLE.')).toEqual([{ address: '10.0.0.7', family: 4 }]);
  expect(addressesInHosts(files['/etc/hosts']!, 'first')).toEqual([]);
});

test('prefers public IPv6 addresses only if the host has one', () => {
  const all = ['10.0.0.1', '2001:db8::1', 'fd00::1'].map((address) => ({
    address,
    family: address.includes(':') ? 6 : 4,
  }));
  const order = (hasPublicIpv6: boolean) => sortAddresses(all, hasPublicIpv6).map(({ address }) => address);
  expect(order(true)).toEqual(['2001:db8::1', '10.0.0.1', 'fd00::1']);
  expect(order(false)).toEqual(['10.0.0.1', '2001:db8::1', 'fd00::1']);
});
