/** A setting that would have no effect is an error, and the configurations that people run are not. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, onTestFinished, test } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { type DaemonConfig, daemonConfigOf, logConfigOf } from './config.ts';
import { checkDefaultDataDir } from './default-data-dir.ts';
import type { Environment } from './flags/environment.ts';
import { type ParsedFlags, parseCommand } from './flags/parse.ts';

function configOf(line: string, environment: Environment = {}): DaemonConfig {
  const flags = parseCommand(line.split(/\s+/).filter(Boolean), environment) as ParsedFlags;
  logConfigOf(flags);
  return daemonConfigOf(flags, 'host');
}

function scratchDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-settings-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return directory;
}

const certificate = '--cert-file=c --key-file=k';
const peerCertificate = '--peer-cert-file=c --peer-key-file=k';
const https = `--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://127.0.0.1:1 ${certificate}`;
const httpsPeers = `--listen-peer-urls=https://127.0.0.1:2 ${peerCertificate}`;
const httpsMetrics = `--listen-metrics-urls=https://127.0.0.1:3 ${certificate}`;
const mixedPeers = `--initial-cluster=default=http://localhost:2380,b=https://b:2 ${peerCertificate}`;
const proxiedPeers = `--initial-advertise-peer-urls=https://proxy:2 ${peerCertificate}`;

test.each([
  ...['cert-file=c', 'auto-tls', 'trusted-ca-file=ca', 'client-cert-auth'].flatMap((flag) => [
    [`--${flag}`, `--${flag.split('=')[0]} would have no effect, because no URL in --listen-client-urls`],
    [`--peer-${flag}`, `--peer-${flag.split('=')[0]} would have no effect, because no URL in --listen-peer-urls`],
  ]),
  [`${certificate} --client-crl-file=l`, '--cert-file, --key-file, --client-crl-file would have no effect'],
  [`${mixedPeers} --peer-trusted-ca-file=ca --peer-client-cert-auth`, /^--peer-client-cert-auth would have no/],
  [`${proxiedPeers} --peer-trusted-ca-file=ca --peer-cert-allowed-cn=m`, /^--peer-cert-allowed-cn would have no/],
  ...['client-cert-auth', 'client-cert-allowed-hostname=a', 'client-crl-file=l'].flatMap((flag) =>
    [https, httpsMetrics].map((port) => [`${port} --${flag}`, `--${flag.split('=')[0]} requires --trusted-ca-file`]),
  ),
  ...['client-cert-auth', 'cert-allowed-cn=a', 'cert-allowed-hostname=a', 'crl-file=l'].map((flag) => [
    `${httpsPeers} --peer-${flag}`,
    `--peer-${flag.split('=')[0]} requires --peer-trusted-ca-file`,
  ]),
  ['--dashboard=client --enable-grpc-gateway=false', '--dashboard=client requires --enable-grpc-gateway'],
  ['--audit-log-maxsize=1', '--audit-log-maxsize requires --audit-log-path'],
  ['--rpc-transport=grpc-js --grpc-keepalive-min-time=9s', '--grpc-keepalive-min-time requires --rpc-transport=h2'],
  ['--enable-log-rotation', '--enable-log-rotation requires a file in --log-outputs'],
  ['--log-outputs=l --log-rotation-config-json={}', '--log-rotation-config-json requires --enable-log-rotation'],
] as [string, string | RegExp][])('rejects %s', (line, message) => {
  expect(() => configOf(line)).toThrow(message);
});

test.each([
  ['plain and TLS client URLs', `${https} --listen-client-http-urls=http://127.0.0.1:4 --trusted-ca-file=ca`],
  ['plain and TLS peer URLs', `${httpsPeers} --listen-peer-urls=http://127.0.0.1:2,https://127.0.0.1:4`],
  ['mTLS for metrics only', `${httpsMetrics} --trusted-ca-file=ca`],
  ['the system CAs with allowed names', `${https} --client-cert-auth --client-cert-allowed-hostname=a`],
  ['peers behind a TLS proxy', `${proxiedPeers} --peer-trusted-ca-file=ca`],
  ['another member with an https URL', `${mixedPeers} --peer-trusted-ca-file=ca`],
  ['settings that are off', '--client-cert-auth=false --peer-auto-tls=false --trusted-ca-file='],
])('accepts %s', (_, line) => {
  expect(() => configOf(line)).not.toThrow();
});

test("refuses a new default data directory beside etcd's", () => {
  const name = join(scratchDirectory(), 'm1');
  const check = (): void => checkDefaultDataDir(name, `${name}.kvd`);
  expect(check).not.toThrow();
  mkdirSync(`${name}.etcd/member`, { recursive: true });
  expect(check).toThrow(`kvctl import --data-dir ${name}.etcd --to ${name}.kvd`);
  mkdirSync(`${name}.kvd`);
  expect(check).not.toThrow();
});

describe("etcd's configurations", () => {
  test('a plain cluster for Patroni', () => {
    const { member, dataDir } = configOf('', {
      ETCD_NAME: 'pg1',
      ETCD_DATA_DIR: '/var/lib/etcd/pg',
      ETCD_LISTEN_PEER_URLS: 'http://10.0.0.1:2380',
      ETCD_LISTEN_CLIENT_URLS: 'http://10.0.0.1:2379,http://localhost:2379',
      ETCD_INITIAL_ADVERTISE_PEER_URLS: 'http://10.0.0.1:2380',
      ETCD_ADVERTISE_CLIENT_URLS: 'http://10.0.0.1:2379',
      ETCD_INITIAL_CLUSTER: 'pg1=http://10.0.0.1:2380,pg2=http://10.0.0.2:2380',
      ETCD_INITIAL_CLUSTER_STATE: 'new',
      ETCD_INITIAL_CLUSTER_TOKEN: 'pg',
      ETCD_ENABLE_V2: 'true',
      ETCD_VERSION: '3.5',
    });
    expect([dataDir, member.initialCluster.length]).toEqual(['/var/lib/etcd/pg', 2]);
  });

  test("kubeadm's flags", () => {
    const { clientTls, peerTls } = configOf(`--name=cp --data-dir=/var/lib/etcd --snapshot-count=10000
      --advertise-client-urls=https://10.0.0.1:2379 --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379
      --initial-advertise-peer-urls=https://10.0.0.1:2380 --listen-peer-urls=https://10.0.0.1:2380
      --initial-cluster=cp=https://10.0.0.1:2380 --listen-metrics-urls=http://127.0.0.1:2381
      --experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s
      --feature-gates=InitialCorruptCheck=true ${certificate} --client-cert-auth=true --trusted-ca-file=ca.crt
      ${peerCertificate} --peer-client-cert-auth=true --peer-trusted-ca-file=ca.crt`);
    expect([clientTls.clientCertAuth, peerTls.clientCertAuth]).toEqual([true, true]);
  });

  test('a file like the sample, with empty TLS sections and TLS tuning for plain URLs', () => {
    const path = join(scratchDirectory(), 'etcd.conf.yml');
    const tls = { 'cert-file': null, 'client-cert-auth': false, 'trusted-ca-file': null, 'auto-tls': false };
    const settings = {
      ...{ 'data-dir': null, cors: null, discovery: null, 'discovery-fallback': 'proxy', 'max-wals': 5 },
      ...{ proxy: 'off', 'proxy-read-timeout': 0, 'enable-pprof': true, logger: 'zap', 'log-outputs': ['stderr'] },
      ...{ 'client-transport-security': tls, 'peer-transport-security': tls, 'self-signed-cert-validity': 1 },
      ...{ 'cipher-suites': ['TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256'], 'tls-max-version': 'TLS1.3' },
    };
    writeFileSync(path, JSON.stringify(settings));
    expect(configOf('', { ETCD_CONFIG_FILE: path }).dataDir).toBe('default.kvd');
  });
});

describe('the files in deploy/', () => {
  const pathOf = (name: string): string => fileURLToPath(new URL(`../../../deploy/${name}`, import.meta.url));
  const read = (name: string): string => readFileSync(pathOf(name), 'utf8');
  const variablesIn = (name: string): Environment => {
    const text = read(name).replaceAll(/^#.*/gm, '').replaceAll('%S', '/var/lib');
    return Object.fromEntries([...text.matchAll(/\b((?:KVD|ETCD)_\w+)=(\S+)/g)].map((match) => match.slice(1)));
  };

  test('the unit, with and without its config file', () => {
    const unit = variablesIn('kvd.service');
    expect(configOf('', unit).dataDir).toBe('/var/lib/kvd');
    expect(configOf('', { ...unit, KVD_CONFIG_FILE: pathOf('etcd.conf.yml') })).toMatchObject({
      dataDir: '/var/lib/kvd',
      member: { name: 'm1' },
    });
  });

  test('the image, alone, under Compose and in the StatefulSet', () => {
    const { environment } = parse(read('compose.yaml'), { merge: true }).services.m1;
    const manifests = parseAllDocuments(read('statefulset.yaml')).map((document) => document.toJS());
    const [{ env }] = manifests.find(({ kind }) => kind === 'StatefulSet').spec.template.spec.containers;
    const pod = (env as { name: string; value?: string }[]).map(({ name, value = 'kvd-0' }) => [
      name,
      value.replace('$(KVD_NAME)', 'kvd-0'),
    ]);
    const names = [{}, environment, Object.fromEntries(pod)].map(
      (own) => configOf('', { ...variablesIn('Dockerfile'), ...own }).member.name,
    );
    expect(names).toEqual(['default', 'host', 'kvd-0']);
  });
});
