import { fileURLToPath } from 'node:url';
import { tlsDefaults } from '@quorate/rpc/tls';
import { describe, expect, test } from 'vitest';
import { type DaemonConfig, daemonConfigOf, logConfigOf } from './config.ts';
import { ConfigError } from './config-error.ts';
import { type ParsedFlags, parseCommand } from './flags/parse.ts';
import { checkInitialCluster } from './initial-cluster.ts';

function parsed(args: readonly string[]): ParsedFlags {
  const command = parseCommand(args, {});
  if (command.run !== 'member') throw new Error(`would run ${command.run}`);
  return command;
}

function config(...args: string[]): DaemonConfig {
  return daemonConfigOf(parsed(args));
}

function errorOf(...args: string[]): string {
  try {
    config(...args);
  } catch (error) {
    if (error instanceof ConfigError) return error.message;
    throw error;
  }
  throw new Error('accepted');
}

describe('settings', () => {
  test('trusts the peer network only on request, also without a peer secret', () => {
    expect(config().trustsPeerNetwork).toBe(false);
    expect(config('--peer-secret-required=false')).toMatchObject({ trustsPeerNetwork: true, peerSecret: undefined });
  });

  test('defaults to a single member on localhost', () => {
    expect(config()).toMatchObject({
      dataDir: 'default.kvd',
      walDir: undefined,
      advertisePeerUrls: ['http://localhost:2380'],
      member: {
        name: 'default',
        initialCluster: [{ name: 'default', peerUrls: ['http://localhost:2380'] }],
        initialClusterToken: 'etcd-cluster',
        advertiseClientUrls: ['http://localhost:2379'],
        heartbeatMs: 100,
        electionMs: 1000,
        snapshotCount: 10_000,
        snapshotCatchUpEntries: 5_000,
        quotaBackendBytes: 0,
      },
      keepalive: { minTimeMs: 5_000, intervalMs: 7_200_000, timeoutMs: 20_000 },
      hasCallTimes: false,
    });
  });

  test('applies feature gates, alone or combined with their equivalent flags', () => {
    const { member, featureGates } = config('--feature-gates=FastLeaseKeepAlive=true,LeaseCheckpoint=false');
    expect(member).toMatchObject({ fastLeaseKeepAlive: true, leaseCheckpoint: false, compactHashCheck: false });
    expect(featureGates).toMatchObject({ FastLeaseKeepAlive: true, LeaseCheckpoint: false, CompactHashCheck: false });
    const flags = ['--lease-checkpoint=false', '--compact-hash-check-enabled'];
    expect(config(...flags).featureGates).toMatchObject({ LeaseCheckpoint: false, CompactHashCheck: true });
  });

  test.each([
    ['http://localhost:1,http://0.0.0.0:1,http://10.0.0.7:1,http://10.0.0.8:1', '10.0.0.7'],
    ['http://[::1]:1,http://[fd00::7]:1', 'fd00::7'],
    ['http://127.0.0.1:1,http://m1:1', undefined],
  ])('with SetMemberLocalAddr, a member at %s uses the source address %s', (urls, address) => {
    const location = ['--initial-advertise-peer-urls', urls];
    expect(config(...location, '--feature-gates=SetMemberLocalAddr=true').peerLocalAddress).toBe(address);
    expect(config(...location).peerLocalAddress).toBeUndefined();
  });

  test('rejects --dashboard=metrics without a metrics port', () => {
    expect(() => config('--dashboard=metrics')).toThrow('--dashboard=metrics requires --listen-metrics-urls');
    expect(config('--dashboard=off').dashboardAt).toBeUndefined();
    expect(config('--enable-grpc-gateway=false').dashboardAt).toBeUndefined();
  });

  test("allows only the member's own web pages by default", () => {
    expect(config().httpAccess).toEqual({ origins: ['self'], hosts: ['auto'] });
    expect(config('--cors=*', '--host-whitelist=*').httpAccess).toEqual({ origins: ['*'], hosts: ['*'] });
  });

  test('rejects an origin or a host that no request can match', () => {
    expect(() => config('--cors=app.example')).toThrow(/cors.*"app.example" is not an origin/);
    expect(() => config('--host-whitelist=auto,kv.example:2379')).toThrow(/whitelist.*"kv.example:2379" is not a host/);
  });

  test('selects the gRPC server', () => {
    expect(config('--rpc-transport=grpc-js').rpcTransport).toBe('grpc-js');
  });

  test('maps every member flag to its config field', () => {
    const { member, ...rest } = config(
      ...['--name', 'm', '--data-dir', '/d', '--wal-dir', '/w', '--initial-cluster-token', 't'],
      ...['--initial-cluster', 'm=http://1.1.1.1:1,n=http://1.1.1.2:1,m=http://1.1.1.1:2'],
      ...['--heartbeat-interval', '11', '--election-timeout', '77', '--pre-vote=false'],
      ...['--initial-election-tick-advance=false', '--snapshot-count', '12', '--snapshot-catchup-entries', '13'],
      ...['--quota-backend-bytes', '-1', '--max-txn-ops', '14', '--max-request-bytes', '1500'],
      ...['--backend-batch-interval', '16ms', '--backend-batch-limit', '17', '--compaction-batch-limit', '18'],
      ...['--compaction-sleep-interval', '19ms', '--warning-apply-duration', '20ms', '--metrics', 'extensive'],
      ...['--listen-client-urls', 'http://127.0.0.1:1', '--advertise-client-urls', 'http://c:1'],
      ...['--listen-peer-urls', 'https://127.0.0.1:2', '--initial-advertise-peer-urls', 'http://p:1'],
      ...['--listen-metrics-urls', 'https://127.0.0.1:3', '--max-concurrent-streams', '21'],
      ...['--grpc-keepalive-min-time', '22s', '--grpc-keepalive-interval', '23s', '--grpc-keepalive-timeout', '24s'],
      ...['--initial-cluster-state', 'existing', '--wal-segment-bytes', '65537'],
      ...[
        '--enable-grpc-gateway=false',
        '--dashboard',
        'metrics',
        '--cors',
        'http://a:1,http://b:2',
        '--host-whitelist',
        'a,b',
      ],
      ...['--snapshot-bytes-per-second', '26', '--auto-compaction-retention', '27m', '--auto-compaction-on-nospace'],
      ...['--cert-file', 'c', '--key-file', 'k', '--trusted-ca-file', 'ca', '--client-cert-auth', '--auto-tls'],
      ...['--client-crl-file', 'crl', '--client-cert-allowed-hostname', 'a,b', '--self-signed-cert-validity', '3'],
      ...[
        '--peer-cert-file',
        'pc',
        '--peer-key-file',
        'pk',
        '--peer-client-cert-file',
        'pcc',
        '--peer-client-key-file',
        'pck',
      ],
      ...['--peer-trusted-ca-file', 'pca', '--peer-client-cert-auth', '--peer-crl-file', 'pcrl', '--peer-auto-tls'],
      ...['--peer-cert-allowed-cn', 'm1,m2', '--peer-skip-client-san-verification'],
      ...['--peer-secret-file', 's', '--peer-secret-required=false'],
      ...['--tls-max-version', 'TLS1.2', '--cipher-suites', 'TLS_RSA_WITH_AES_128_GCM_SHA256'],
      ...['--strict-reconfig-check=false', '--max-learners', '25', '--force-new-cluster'],
    );
    expect(member).toMatchObject({
      name: 'm',
      initialClusterToken: 't',
      initialCluster: [
        { name: 'm', peerUrls: ['http://1.1.1.1:1', 'http://1.1.1.1:2'] },
        { name: 'n', peerUrls: ['http://1.1.1.2:1'] },
      ],
      advertiseClientUrls: ['http://c:1'],
      heartbeatMs: 11,
      electionMs: 77,
      preVote: false,
      initialElectionTickAdvance: false,
      snapshotCount: 12,
      snapshotCatchUpEntries: 13,
      quotaBackendBytes: -1,
      maxTxnOps: 14,
      maxRequestBytes: 1_500,
      backendBatchIntervalMs: 16,
      backendBatchLimit: 17,
      compactionBatchLimit: 18,
      compactionSleepMs: 19,
      warningApplyMs: 20,
      initialClusterState: 'existing',
      strictReconfigCheck: false,
      maxLearners: 25,
      forceNewCluster: true,
      walSegmentBytes: 65_537,
      snapshotBytesPerSecond: 26,
      autoCompaction: { mode: 'periodic', periodMs: 27 * 60_000 },
      compactOnNoSpace: true,
      disarmNoSpace: true,
    });
    expect(rest).toEqual({
      featureGates: expect.objectContaining({ LeaseCheckpoint: true }),
      listenClientHttpUrls: [],
      dataDir: '/d',
      walDir: '/w',
      advertisePeerUrls: ['http://p:1'],
      listenClientUrls: [{ scheme: 'http', text: 'http://127.0.0.1:1', host: '127.0.0.1', port: 1 }],
      listenPeerUrls: [{ scheme: 'https', text: 'https://127.0.0.1:2', host: '127.0.0.1', port: 2 }],
      listenMetricsUrls: [{ scheme: 'https', text: 'https://127.0.0.1:3', host: '127.0.0.1', port: 3 }],
      rpcTransport: 'h2',
      maxConcurrentStreams: 21,
      keepalive: { minTimeMs: 22_000, intervalMs: 23_000, timeoutMs: 24_000 },
      hasCallTimes: true,
      clientTls: {
        ...tlsDefaults,
        certFile: 'c',
        keyFile: 'k',
        trustedCaFile: 'ca',
        clientCertAuth: true,
        crlFile: 'crl',
        allowedHostnames: ['a', 'b'],
        skipClientSanVerify: true,
        minVersion: 'TLSv1.2',
        maxVersion: 'TLSv1.2',
        cipherSuites: ['TLS_RSA_WITH_AES_128_GCM_SHA256'],
        isAuto: false,
      },
      peerTls: {
        ...tlsDefaults,
        certFile: 'pc',
        keyFile: 'pk',
        clientCertFile: 'pcc',
        clientKeyFile: 'pck',
        trustedCaFile: 'pca',
        clientCertAuth: true,
        crlFile: 'pcrl',
        allowedCommonNames: ['m1', 'm2'],
        skipClientSanVerify: true,
        minVersion: 'TLSv1.2',
        maxVersion: 'TLSv1.2',
        cipherSuites: ['TLS_RSA_WITH_AES_128_GCM_SHA256'],
        isAuto: false,
      },
      peerSecret: { file: 's', isRequired: false },
      join: [],
      trustsPeerNetwork: true,
      selfSignedYears: 3,
      hasGateway: false,
      dashboardAt: 'metrics',
      httpAccess: { origins: ['http://a:1', 'http://b:2'], hosts: ['a', 'b'] },
    });
  });

  test('requires a configured or generated certificate for https', () => {
    const urls = ['--listen-client-urls=https://127.0.0.1:1', '--advertise-client-urls=https://127.0.0.1:1'];
    expect(() => config(...urls)).toThrow(
      'TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1 with HTTPS scheme',
    );
    expect(config(...urls, '--auto-tls').clientTls.isAuto).toBe(true);
    expect(config(...urls, '--auto-tls', '--cert-file=c', '--key-file=k').clientTls.isAuto).toBe(false);
    expect(config(...urls, '--cert-file=c', '--key-file=k', '--tls-min-version=TLS1.3').clientTls).toMatchObject({
      minVersion: 'TLSv1.3',
      maxVersion: 'TLSv1.3',
    });
  });

  test('requires an HTTP/2 cipher suite on a TLS client port', () => {
    const urls = ['--listen-client-urls=https://127.0.0.1:1', '--advertise-client-urls=https://127.0.0.1:1'];
    const files = ['--cert-file=c', '--key-file=k'];
    const [without, within] = ['TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384', 'TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256'];
    expect(() => config(...urls, ...files, `--cipher-suites=${without}`)).toThrow(
      'http2: TLSConfig.CipherSuites is missing an HTTP/2-required AES_128_GCM_SHA256 cipher',
    );
    const { clientTls } = config(...urls, ...files, `--cipher-suites=${without},${within}`);
    expect(clientTls.cipherSuites).toEqual([without, within]);
    expect(config(`--cipher-suites=${without}`).clientTls.cipherSuites).toEqual([without]);
  });

  test.each([
    [
      ['--tls-min-version=TLS1.3', '--tls-max-version=TLS1.2'],
      'min version (TLS1.3) is greater than max version (TLS1.2)',
    ],
    [['--tls-min-version=TLS1.1'], 'unexpected TLS version "TLS1.1" (must be one of: TLS1.2, TLS1.3)'],
    [['--cipher-suites=TLS_RSA_WITH_RC4_128_SHA'], 'unexpected TLS cipher suite "TLS_RSA_WITH_RC4_128_SHA"'],
    [
      ['--tls-min-version=TLS1.3', '--cipher-suites=TLS_RSA_WITH_AES_128_GCM_SHA256'],
      'cipher suites cannot be configured when only TLS1.3 is enabled',
    ],
  ])('rejects %s', (flags, text) => {
    expect(() => config(...flags)).toThrow(text);
  });

  test('bootstraps a single-member cluster from --name alone', () => {
    const { dataDir, member } = config('--name', 'abc');
    expect(dataDir).toBe('abc.kvd');
    expect(member.initialCluster).toEqual([{ name: 'abc', peerUrls: ['http://localhost:2380'] }]);
  });

  test('accepts a multi-line initial cluster with a trailing comma', () => {
    const { member } = config('--initial-cluster', 'a=http://127.0.0.1:1,\n  b=http://127.0.0.1:2,');
    expect(member.initialCluster).toEqual([
      { name: 'a', peerUrls: ['http://127.0.0.1:1'] },
      { name: 'b', peerUrls: ['http://127.0.0.1:2'] },
    ]);
  });

  test.each([
    ['--name=m1,', '--name must not contain a comma or an equals sign (set to "m1,")'],
    ['--initial-advertise-peer-urls=', '--initial-advertise-peer-urls must contain at least one URL'],
  ])('rejects %s when deriving the initial cluster', (flag, message) => {
    expect(errorOf(flag)).toBe(message);
  });

  test('treats 0 as the default where etcd does, and for the request limit', () => {
    const flags = `snapshot-count snapshot-catchup-entries backend-batch-limit backend-batch-interval max-request-bytes
      compaction-batch-limit compaction-sleep-interval watch-progress-notify-interval scrub-rate-bytes auth-token-ttl`;
    expect(config(...flags.split(/\s+/).map((flag) => `--${flag}=0`)).member).toEqual(config().member);
  });

  test.each([
    ['--compact-hash-check-time=0', '--compact-hash-check-time must be >0 (set to 0ms)'],
    ['--watch-progress-notify-interval=99ms', '--watch-progress-notify-interval must be >=100ms (set to 99ms)'],
    ['--watch-progress-notify-interval=-1s', '--watch-progress-notify-interval must not be negative (set to -1000ms)'],
  ])('rejects %s, which is out of range', (flag, message) => {
    expect(errorOf(flag)).toBe(message);
  });

  test('accepts every positive request limit', () => {
    expect(config('--max-request-bytes=1').member.maxRequestBytes).toBe(1);
  });

  test('disables client pings if the keepalive interval or timeout is 0', () => {
    expect(config('--grpc-keepalive-interval=0s').keepalive.intervalMs).toBe(0);
    expect(config('--grpc-keepalive-timeout=0s').keepalive.intervalMs).toBe(0);
  });

  test('accepts several log outputs', () => {
    expect(logConfigOf(parsed(['--log-outputs', 'default,stdout,/l', '--log-level', 'debug']))).toEqual({
      level: 'debug',
      format: 'json',
      outputs: ['stderr', 'stdout', '/l'],
    });
  });

  // Messages recorded from etcd 3.5.30.
  test.each([
    [['--heartbeat-interval=0'], '--heartbeat-interval must be >0 (set to 0ms)'],
    [['--election-timeout=0'], '--election-timeout must be >0 (set to 0ms)'],
    [
      ['--election-timeout=300'],
      '--election-timeout[300ms] should be at least as 5 times as --heartbeat-interval[100ms]',
    ],
    [['--election-timeout=60000'], '--election-timeout[60000ms] is too long, and should be set less than 50000ms'],
    [
      ['--listen-client-urls=http://127.0.0.1:1'],
      '--advertise-client-urls is required when --listen-client-urls is set explicitly',
    ],
    [
      ['--listen-client-urls=http://foo:1', '--advertise-client-urls=http://foo:1'],
      'expected IP in URL for binding (http://foo:1)',
    ],
    [['--peer-secret-required'], '--peer-secret-required requires --peer-secret-file'],
    [['--listen-peer-urls=http://foo:1'], 'expected IP in URL for binding (http://foo:1)'],
    [
      ['--advertise-client-urls=http://:2379'],
      '--advertise-client-urls "http://:2379" must be "host:port" (unexpected empty host (http://:2379))',
    ],
    [['--auto-compaction-mode=foo'], 'unknown auto-compaction-mode "foo"'],
    [['--auto-compaction-retention=abc'], 'error parsing CompactionRetention: time: invalid duration "abc"'],
    [['--auto-compaction-retention=1.5'], 'error parsing CompactionRetention: time: missing unit in duration "1.5"'],
    [['--initial-cluster=a'], 'error setting up initial cluster: URL scheme must be http, https, unix, or unixs: '],
  ])('rejects %s with the same message as etcd', (args, message) => {
    expect(errorOf(...args)).toBe(message);
  });

  test('reports all errors together, with line numbers for config file settings', () => {
    const flags = parsed(['--heartbeat-interval=0', '--tls-min-version=TLS1.3', '--tls-max-version=TLS1.2']);
    const locations = new Map([['heartbeatInterval', 'etcd.conf.yml:3'] as const]);
    expect(() => daemonConfigOf({ ...flags, locations })).toThrow(
      'etcd.conf.yml:3: --heartbeat-interval must be >0 (set to 0ms); ' +
        'min version (TLS1.3) is greater than max version (TLS1.2)',
    );
  });

  test('accepts the example config file in deploy/', () => {
    const path = fileURLToPath(new URL('../../../deploy/etcd.conf.yml', import.meta.url));
    const { member, peerTls, listenClientUrls } = config('--config-file', path);
    expect([member.initialCluster.length, peerTls.clientCertAuth]).toEqual([3, true]);
    expect(listenClientUrls).toMatchObject([{ scheme: 'https', port: 2379 }]);
  });

  test('accepts the minimum and maximum election timeout', () => {
    expect(config('--election-timeout=500').member.electionMs).toBe(500);
    expect(config('--election-timeout=50000').member.electionMs).toBe(50_000);
  });

  test.each(['0.0.0.0', '127.0.0.1', 'localhost', '[::]', '[::1]', '[fe80::1]'])(
    'accepts the listen address %s',
    (host) => {
      expect(() => config(`--listen-peer-urls=http://${host}:1`)).not.toThrow();
    },
  );

  test('rejects negative durations', () => {
    expect(errorOf('--warning-apply-duration=-1s')).toContain('must not be negative');
  });

  test.each([
    [[], undefined],
    [['--auto-compaction-retention=0'], undefined],
    [['--auto-compaction-retention=0s'], undefined],
    [['--auto-compaction-mode=revision', '--auto-compaction-retention=0'], undefined],
    [['--auto-compaction-retention=2'], { mode: 'periodic', periodMs: 7_200_000 }],
    [['--auto-compaction-retention=1h30m'], { mode: 'periodic', periodMs: 5_400_000 }],
    [['--auto-compaction-mode=revision', '--auto-compaction-retention=1000'], { mode: 'revision', revisions: 1_000 }],
  ])('%s sets automatic compaction to %s', (args, expected) => {
    expect(config(...args).member.autoCompaction).toEqual(expected);
  });

  test.each([
    [['--auto-compaction-retention=-1h'], '--auto-compaction-retention must not be negative (set to -1h)'],
    [
      ['--auto-compaction-mode=revision', '--auto-compaction-retention=5m'],
      '--auto-compaction-retention must be a number of revisions (set to 5m)',
    ],
  ])('rejects %s', (args, message) => {
    expect(errorOf(...args)).toBe(message);
  });

  test('rejects a WAL segment size below the minimum', () => {
    expect(errorOf('--wal-segment-bytes=65535')).toBe('--wal-segment-bytes must be >=65536 (set to 65535)');
    expect(config('--wal-segment-bytes=65536').member.walSegmentBytes).toBe(65_536);
  });
});

describe('initial cluster validation', () => {
  const hosts: Readonly<Record<string, string>> = { one: '10.0.0.1', uno: '10.0.0.1', two: '10.0.0.2' };
  const resolve = async (host: string): Promise<string[]> => {
    const address = hosts[host];
    if (address === undefined) throw new Error('no such host');
    return [address];
  };

  function initial(...args: string[]): Promise<void> {
    return checkInitialCluster(config('--name=a', ...args), resolve);
  }

  test('accepts a cluster that lists this member with its advertised URLs', async () => {
    await initial();
    await initial('--initial-advertise-peer-urls=http://one:1', '--initial-cluster=a=http://one:1,b=http://two:1');
  });

  test('accepts different URLs that resolve to the same address', async () => {
    await initial('--initial-advertise-peer-urls=http://one:1', '--initial-cluster=a=http://uno:1');
  });

  // Messages recorded from etcd 3.5.30.
  test.each([
    [['--initial-cluster=b=http://one:1'], `couldn't find local name "a" in the initial cluster configuration`],
    [
      ['--initial-advertise-peer-urls=http://one:2', '--initial-cluster=a=http://one:1'],
      '--initial-cluster has a=http://one:1 but missing from --initial-advertise-peer-urls=http://one:2 ' +
        '(resolved urls: "http://10.0.0.1:2" != "http://10.0.0.1:1")',
    ],
    [
      ['--initial-advertise-peer-urls=http://one:1,http://two:1', '--initial-cluster=a=http://one:1'],
      '--initial-advertise-peer-urls has http://two:1 but missing from --initial-cluster=a=http://one:1,a=http://two:1',
    ],
    [
      ['--initial-advertise-peer-urls=http://one:1', '--initial-cluster=a=http://one:1,b=http://one:1'],
      'initial cluster a=http://one:1,b=http://one:1 has duplicate url',
    ],
  ])('rejects %s with the same message as etcd', async (args, message) => {
    await expect(initial(...args)).rejects.toThrow(message);
  });

  test('skips the advertised URL check when joining an existing cluster', async () => {
    const joining = ['--initial-cluster-state=existing', '--initial-advertise-peer-urls=http://one:1'];
    await initial(...joining, '--initial-cluster=a=http://two:1');
    await expect(initial(...joining, '--initial-cluster=b=http://two:1')).rejects.toThrow('find local name "a"');
    const doubled = '--initial-cluster=a=http://one:1,b=http://one:1';
    await expect(initial(...joining, doubled)).rejects.toThrow('duplicate url');
  });
});
