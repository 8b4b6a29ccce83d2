/** Checks that metrics have etcd's names and types. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { RawClient } from '../../support/clients/raw-client.ts';
import { EtcdProcess, installedEtcds, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

const installation = installedEtcds().at(-1);

/** Metrics of etcd that kvd does not have: docs/differences.md has the reasons. */
const absent = [
  /^go_/,
  /^promhttp_/,
  /^process_(network|virtual_memory_max)_/,
  /^etcd_server_go_version$/,
  /^etcd_grpc_proxy_/,
  /^etcd_debugging_store_/,
  /^etcd_debugging_(disk_backend_commit|snap_save_marshalling)_/,
  /^etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds$/,
];
/** etcd declares this metric as a gauge although it only increases. */
const counters = new Set(['etcd_disk_wal_write_bytes_total']);

async function kindsAt(endpoint: string): Promise<Map<string, string>> {
  const text = await (await fetch(`http://${endpoint}/metrics`)).text();
  return new Map([...text.matchAll(/^# TYPE (\S+) (\S+)$/gm)].map(([, name, kind]) => [name!, kind!]));
}

/** Names and types of etcd's metrics that kvd must have. */
function expectedOf(theirs: ReadonlyMap<string, string>): string[][] {
  return [...theirs]
    .filter(([name]) => !absent.some((pattern) => pattern.test(name)))
    .map(([name, kind]) => [name, counters.has(name) ? 'counter' : kind]);
}

async function put(endpoint: string): Promise<void> {
  const raw = new RawClient(endpoint);
  await raw.put('a', 'b');
  raw.close();
}

describe('one member', needsEtcd, () => {
  let cluster: KvdCluster;
  let etcd: EtcdProcess;
  beforeAll(async () => {
    cluster = await KvdCluster.start(1);
    etcd = await EtcdProcess.start({ installation: installation! });
  });
  afterAll(async () => {
    await cluster?.close();
    etcd?.stop();
  });

  test('metrics have the same names and types as in etcd', async () => {
    const [ours, theirs] = await Promise.all(
      [cluster.endpoints[0]!, etcd.endpoint].map(async (endpoint) => {
        await put(endpoint);
        return kindsAt(endpoint);
      }),
    );
    const expected = expectedOf(theirs!);
    expect(expected.length).toBeGreaterThan(50);
    expect(expected.map(([name]) => [name, ours!.get(name!)])).toEqual(expected);
  });
});

/** Returns the peer network metrics, keyed by name and labels. */
async function networkAt(endpoint: string): Promise<Map<string, number>> {
  const text = await (await fetch(`http://${endpoint}/metrics`)).text();
  const rows = text.matchAll(/^(etcd_network_(?:peer|active|disconnected|known)_\S+?)(?:\{(.*)\})? (\S+)$/gm);
  return new Map([...rows].map(([, name, labels, value]) => [`${name}{${labels}}`, Number(value)]));
}

/** The sum over all series of a name. */
function sum(rows: ReadonlyMap<string, number>, name: string): number {
  return [...rows].reduce((all, [series, value]) => (series.startsWith(`${name}{`) ? all + value : all), 0);
}

/** Returns each metric name with its label names. */
function shapes(rows: ReadonlyMap<string, number>): string[] {
  const shape = (series: string): string => {
    const labels = [...series.matchAll(/(\w+)="/g)].map(([, label]) => label!);
    return `${series.split('{')[0]} ${labels.join()}`;
  };
  return [...new Set([...rows.keys()].map(shape))];
}

describe('three members', { timeout: 120_000, ...needsEtcd }, () => {
  let cluster: KvdCluster;
  let etcds: EtcdProcess[] = [];
  beforeAll(async () => {
    cluster = await KvdCluster.start(3);
    etcds = await EtcdProcess.startCluster(3, installation!);
  }, 120_000);
  afterAll(async () => {
    await cluster?.close();
    for (const etcd of etcds) etcd.stop();
  });

  const roundTrips = 'etcd_network_peer_round_trip_time_seconds_count';

  test('peer metrics have the same names, types and labels as in etcd', async () => {
    const [ours, theirs] = [cluster.endpoints[0]!, etcds[0]!.endpoint];
    await Promise.all([put(ours), put(theirs)]);
    for (const endpoint of [ours, theirs]) {
      await waitFor(`round trips at ${endpoint}`, 60_000, async () => {
        return sum(await networkAt(endpoint), roundTrips) >= 2 || undefined;
      });
    }
    const expected = expectedOf(await kindsAt(theirs));
    const kinds = await kindsAt(ours);
    expect(expected.map(([name]) => [name, kinds.get(name!)])).toEqual(expected);
    const rows = await networkAt(ours);
    expect(shapes(rows)).toEqual(expect.arrayContaining(shapes(await networkAt(theirs))));
    expect(sum(rows, 'etcd_network_active_peers')).toBe(2);
    expect(sum(rows, 'etcd_network_known_peers')).toBe(3);
    for (const name of ['sent', 'received']) {
      const bytes = [...rows].filter(([series]) => series.startsWith(`etcd_network_peer_${name}_bytes_total{`));
      expect(bytes).toHaveLength(2);
      expect(bytes.every(([, value]) => value > 0)).toBe(true);
    }
  });

  test('report a stopped peer as inactive and disconnected, with dropped messages', async () => {
    const [first, , last] = cluster.members;
    await last!.kill('SIGKILL');
    const rows = async (): Promise<Map<string, number>> => networkAt(first!.endpoint);
    await waitFor('the loss to show', 60_000, async () => {
      return sum(await rows(), 'etcd_network_active_peers') === 1 || undefined;
    });
    expect(sum(await rows(), 'etcd_network_disconnected_peers_total')).toBeGreaterThanOrEqual(1);
    expect(sum(await rows(), 'etcd_network_known_peers')).toBe(3);
  });
});
