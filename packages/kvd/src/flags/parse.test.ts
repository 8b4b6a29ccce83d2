import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { flagName } from '@quorate/base';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { environmentName, flagTable } from './flag-table.ts';
import { FlagError, type ParsedFlags, parseCommand } from './parse.ts';

function member(args: readonly string[], environment: Record<string, string> = {}): ParsedFlags {
  const command = parseCommand(args, environment);
  if (command.run !== 'member') throw new Error(`would run ${command.run}`);
  return command;
}

function errorOf(args: readonly string[], environment: Record<string, string> = {}): FlagError {
  try {
    parseCommand(args, environment);
  } catch (error) {
    if (error instanceof FlagError) return error;
    throw error;
  }
  throw new Error('accepted');
}

describe('the command line', () => {
  test('uses the etcd 3.6 defaults when no flags are given', () => {
    const { values, given, notes } = member([]);
    expect(values).toMatchObject({
      name: 'default',
      snapshotCount: 10_000,
      heartbeatInterval: 100,
      electionTimeout: 1_000,
      maxTxnOps: 10_000,
      maxRequestBytes: 1_572_864,
      maxConcurrentStreams: 4_294_967_295,
      grpcKeepaliveMinTime: 5_000,
      grpcKeepaliveInterval: 7_200_000,
      grpcKeepaliveTimeout: 20_000,
      preVote: true,
      initialClusterState: 'new',
      logLevel: 'info',
      logFormat: 'json',
      logOutputs: ['stderr'],
    });
    expect(values.listenClientUrls.map((url) => url.text)).toEqual(['http://localhost:2379']);
    expect([...given]).toEqual([]);
    expect(notes).toEqual([]);
  });

  test.each([[['--name=a']], [['--name', 'a']], [['-name', 'a']], [['-name=a']], [['--name', 'b', '--name', 'a']]])(
    '%s sets the name',
    (args) => {
      const { values, given } = member(args);
      expect(values.name).toBe('a');
      expect([...given]).toEqual(['name']);
    },
  );

  test('accepts a value that is empty or contains an equals sign', () => {
    expect(member(['--initial-cluster=a=http://a:1']).values.initialCluster).toBe('a=http://a:1');
    expect(member(['--initial-cluster=']).values.initialCluster).toBe('');
    expect(member(['--listen-metrics-urls', '']).values.listenMetricsUrls).toEqual([]);
  });

  test('treats a bare boolean flag as true and does not consume the next argument', () => {
    expect(member(['--pre-vote']).values.preVote).toBe(true);
    expect(member(['--pre-vote=false']).values.preVote).toBe(false);
    expect(errorOf(['--pre-vote', 'false']).message).toBe("'false' is not a valid flag");
  });

  test.each([['--help'], ['-h'], ['-help']])('%s selects the help command', (flag) => {
    expect(parseCommand([flag, '--nope'], {})).toEqual({ run: 'help' });
  });

  test('--version selects the version command', () => {
    expect(parseCommand(['--version'], {})).toEqual({ run: 'version' });
  });

  // Messages and exit codes recorded from etcd 3.5.30.
  test.each([
    [['--nope'], 'flag provided but not defined: -nope', true],
    [['-nope=1'], 'flag provided but not defined: -nope', true],
    [['---x'], 'bad flag syntax: ---x', true],
    [['--=3'], 'bad flag syntax: --=3', true],
    [['-name'], 'flag needs an argument: -name', true],
    [
      ['--heartbeat-interval', 'abc'],
      'invalid value "abc" for flag -heartbeat-interval: parse error; must be digits only',
      true,
    ],
    [['--snapshot-count', '-1'], 'invalid value "-1" for flag -snapshot-count: parse error; must be digits only', true],
    [
      ['--snapshot-count=99999999999999999999'],
      'invalid value "99999999999999999999" for flag -snapshot-count: value out of range',
      true,
    ],
    [['--pre-vote=maybe'], 'invalid boolean value "maybe" for -pre-vote: parse error; must be true or false', true],
    [
      ['--initial-cluster-state', 'foo'],
      'invalid value "foo" for flag -initial-cluster-state: invalid value; must be new or existing',
      true,
    ],
    [
      ['--backend-batch-interval', '5'],
      'invalid value "5" for flag -backend-batch-interval: parse error; must be a duration such as 100ms or 2h',
      true,
    ],
    [
      ['--listen-client-urls', 'http://127.0.0.1'],
      'invalid value "http://127.0.0.1" for flag -listen-client-urls: URL address does not have the form "host:port": http://127.0.0.1',
      true,
    ],
    [['extra'], "'extra' is not a valid flag", false],
    [['version'], "'version' is not a valid flag; did you mean --version?", false],
    [['--', 'extra'], "'extra' is not a valid flag", false],
  ])('rejects %s with the etcd message and the expected format', (args, message, isUsage) => {
    expect(errorOf(args)).toMatchObject({ message, isUsage });
  });

  test('ignores whitespace and a trailing comma in a list', () => {
    const urls = 'http://127.0.0.1:1, http://127.0.0.1:2,';
    const { values } = member([
      `--listen-metrics-urls=${urls}`,
      '--log-outputs=stderr, /l',
      '--cors=http://a, http://b',
    ]);
    expect(values.listenMetricsUrls.map(({ text }) => text)).toEqual(['http://127.0.0.1:1', 'http://127.0.0.1:2']);
    expect([values.logOutputs, values.cors]).toEqual([
      ['stderr', '/l'],
      ['http://a', 'http://b'],
    ]);
    expect(errorOf(['--listen-client-urls=,']).message).toContain('URL scheme must be http');
  });

  test('keeps quotes and whitespace around a name or path, and warns', () => {
    const { values, notes } = member(['--name', 'm1\r', '--initial-cluster= m1=http://127.0.0.1:1 '], {
      KVD_DATA_DIR: '"/d"',
    });
    expect([values.name, values.dataDir]).toEqual(['m1\r', '"/d"']);
    expect(notes.filter(({ level }) => level === 'warn').map(({ facts }) => facts)).toEqual([
      { setting: 'name', value: '"m1\\r"' },
      { setting: 'data-dir', value: '"\\"/d\\""' },
    ]);
  });

  test.each(['gateway', 'grpc-proxy'])('reports that %s is not supported', (command) => {
    expect(errorOf([command, 'start']).message).toContain(`the ${command} command is not supported`);
  });

  test.each([
    '--bootstrap-defrag-threshold-megabytes=1000',
    '--memory-mlock=true',
    '--enable-distributed-tracing=true',
  ])('ignores %s with a warning', (settings) => {
    expect(member([settings]).notes).toMatchObject([{ level: 'warn', facts: { settings } }]);
  });

  test('accepts harmless etcd flags with a single warning', () => {
    const args = ['--logger=zap', '--name', 'a', '--debug', 'false', '--max-wals', '9'];
    expect(errorOf(args).message.split('\n')).toEqual([
      `invalid boolean value "true" for -debug: not supported: use --log-level=debug`,
      `'false' is not a valid flag`,
    ]);
    args.splice(3, 2, '--enable-v2', '--experimental-memory-mlock=false', '--socket-reuse-address');
    const { values, given, notes } = member(args);
    expect([values.name, ...given]).toEqual(['a', 'name']);
    expect(notes).toEqual([
      {
        level: 'warn',
        message: 'ignoring settings that have no effect',
        facts: {
          settings:
            '--logger=zap --enable-v2=true --experimental-memory-mlock=false --socket-reuse-address=true --max-wals=9',
        },
      },
    ]);
  });

  test('does not log the value of an ignored password', () => {
    expect(member(['--discovery-password=secret']).notes).toMatchObject([
      { facts: { settings: '--discovery-password=***' } },
    ]);
  });

  test('--rpc-transport selects a transport, and defaults to the built-in one', () => {
    expect(member([]).values.rpcTransport).toBe('h2');
    expect(member(['--rpc-transport', 'grpc-js'])).toMatchObject({ values: { rpcTransport: 'grpc-js' }, notes: [] });
    expect(member([], { KVD_RPC_TRANSPORT: 'grpc-js' }).values.rpcTransport).toBe('grpc-js');
    expect(errorOf(['--rpc-transport=h3']).message).toMatch(/h2.*grpc-js/);
  });

  test.each([
    ['--debug', 'invalid boolean value "true" for -debug: not supported: '],
    ['--enable-pprof=maybe', 'invalid boolean value "maybe" for -enable-pprof: parse error; must be true or false'],
    ['--discovery-token=x', 'invalid value "x" for flag -discovery-token: not supported: '],
    ['--auth-token=opaque', "for flag -auth-token: must be 'simple' or 'jwt,…'"],
    ['--auth-token=jwt,sign-metod=RS256', 'for flag -auth-token: invalid auth options: sign-metod=RS256'],
    ['--bcrypt-cost=32', 'for flag -bcrypt-cost: must be from 4 to 31'],
    ['--constructor=1', 'flag provided but not defined: -constructor'],
    [
      '--auto-compaction-retension=1h',
      'not defined: -auto-compaction-retension; did you mean -auto-compaction-retention?',
    ],
  ])('rejects the unsupported %s and names the flag', (arg, message) => {
    expect(errorOf([arg]).message).toContain(message);
  });

  test('accepts an uppercase log level', () => {
    expect(member(['--log-level=WARN']).values.logLevel).toBe('warn');
  });

  test('accepts etcd 3.5 flag names with a deprecation warning', () => {
    const { values, notes } = member(['--experimental-compaction-batch-limit', '7']);
    expect(values.compactionBatchLimit).toBe(7);
    expect(notes).toEqual([
      {
        level: 'warn',
        message: 'deprecated flag name',
        facts: { name: 'experimental-compaction-batch-limit', use: 'compaction-batch-limit' },
      },
    ]);
  });
});

test('reports errors in flags, environment variables and the config file together', () => {
  const args = ['--nope', 'x', '--snapshot-count=x', 'extra', '--name'];
  const ofArgs = [
    'flag provided but not defined: -nope',
    'invalid value "x" for flag -snapshot-count: parse error; must be digits only',
    "'extra' is not a valid flag",
    'flag needs an argument: -name',
  ];
  const both = errorOf(args, { KVD_MAX_TXN_OPS: 'y', ETCD_PRE_VOTE: 'z' });
  expect(both.message.split('\n')).toEqual([
    ...ofArgs,
    'invalid value "y" for KVD_MAX_TXN_OPS: parse error; must be digits only',
    'invalid value "z" for ETCD_PRE_VOTE: parse error; must be true or false',
  ]);
  expect(both.isUsage).toBe(true);
  const withFile = errorOf(['--config-file=/nope', ...args], { KVD_MAX_TXN_OPS: 'y' });
  expect(withFile.message.split('\n')).toEqual([
    ...ofArgs,
    'invalid value "y" for KVD_MAX_TXN_OPS: parse error; must be digits only',
    'open /nope: no such file or directory',
  ]);
});

describe('the environment', () => {
  test('sets flags that are not on the command line', () => {
    const { values, given, notes } = member(['--name', 'a'], { KVD_DATA_DIR: '/d', KVD_PRE_VOTE: 'false', OTHER: '1' });
    expect(values).toMatchObject({ name: 'a', dataDir: '/d', preVote: false });
    expect([...given].sort()).toEqual(['dataDir', 'name', 'preVote']);
    expect(notes.map(({ facts }) => facts['name'])).toEqual(['KVD_DATA_DIR', 'KVD_PRE_VOTE']);
  });

  test('rejects a variable whose flag is also set', () => {
    expect(errorOf(['--name', 'a'], { KVD_NAME: 'b' })).toMatchObject({
      message:
        'conflicting environment variable "KVD_NAME" is shadowed by corresponding command-line flag ' +
        '(either unset environment variable or disable flag)',
      isUsage: false,
    });
  });

  test('ignores an empty variable', () => {
    expect(member(['--name', 'a'], { KVD_NAME: '' }).values.name).toBe('a');
  });

  test('rejects an invalid value with the same message as etcd', () => {
    expect(errorOf([], { KVD_HEARTBEAT_INTERVAL: 'abc' }).message).toBe(
      'invalid value "abc" for KVD_HEARTBEAT_INTERVAL: parse error; must be digits only',
    );
  });

  test('rejects unknown variables without showing their values', () => {
    const environment = { KVD_TRUSTED_CA: '/ca', KVD_PORT: '2379', KVD_UNSET: '', KVD_CRASH_AT: 'walBeforeAppend' };
    expect(errorOf([], environment).message.split('\n')).toEqual([
      'unknown environment variable KVD_PORT; see kvd --help. If your own scripts use it, rename it without the prefix KVD_',
      'unknown environment variable KVD_TRUSTED_CA; see kvd --help. If your own scripts use it, rename it without the prefix KVD_',
    ]);
    expect(errorOf([], { KVD_DATADIR: '/d' }).message).toContain('KVD_DATADIR; did you mean KVD_DATA_DIR?');
  });

  test('accepts the version that an image records', () => {
    expect(member([], { KVD_VERSION: '1.2.3' }).given.size).toBe(0);
  });

  test.each(['KVD', 'KVD_CLIENT', 'KVD_1'])('accepts what Kubernetes and Docker generate for %s', (service) => {
    const generated = Object.entries({
      SERVICE_HOST: '10.0.0.1',
      SERVICE_PORT: '2379',
      SERVICE_PORT_CLIENT_TLS: '2379',
      PORT: 'tcp://10.0.0.1:2379',
      PORT_2379_TCP: 'tcp://10.0.0.1:2379',
      PORT_2379_TCP_ADDR: '10.0.0.1',
      PORT_2379_TCP_PORT: '2379',
      PORT_2379_TCP_PORT_END: '2380',
      PORT_2379_TCP_PROTO: 'tcp',
      ENV_KVD_DATA_DIR: '/var/lib/kvd',
    }).map(([name, value]) => [`${service}_${name}`, value]);
    const { given, notes } = member([], { ...Object.fromEntries(generated), KVD_1_NAME: '/app/kvd_1' });
    expect([[...given], notes]).toEqual([[], []]);
  });
});

describe('ETCD_ environment variables', () => {
  test('uses them as a fallback and logs them in one line', () => {
    const { values, notes } = member(['--data-dir', '/d'], {
      ETCD_DATA_DIR: '/etcd',
      ETCD_NAME: 'n',
      KVD_INITIAL_CLUSTER_TOKEN: 't',
      ETCD_INITIAL_CLUSTER_TOKEN: 'u',
      ETCD_INITIAL_CLUSTER_STATE: 'existing',
      ETCD_LOGGER: 'zap',
    });
    expect(values).toMatchObject({
      name: 'n',
      dataDir: '/d',
      initialClusterToken: 't',
      initialClusterState: 'existing',
    });
    expect(notes.map(({ message, facts }) => [message, ...Object.values(facts)])).toEqual([
      ['recognized and used environment variable', 'KVD_INITIAL_CLUSTER_TOKEN', 't'],
      ['using etcd environment variables', 'ETCD_NAME=n ETCD_INITIAL_CLUSTER_STATE=existing'],
      ['ignoring settings that have no effect', 'ETCD_LOGGER=zap'],
    ]);
  });

  test('reports all invalid values together', () => {
    const environment = { ETCD_INITIAL_CLUSTER_STATE: 'old', ETCD_SNAPSHOT_COUNT: 'x', ETCD_DEBUG: 'true' };
    const lines = errorOf([], environment).message.split('\n');
    expect(lines.map((line) => /^invalid value ".*" for (\w+): /.exec(line)?.[1])).toEqual([
      'ETCD_SNAPSHOT_COUNT',
      'ETCD_INITIAL_CLUSTER_STATE',
      'ETCD_DEBUG',
    ]);
  });

  test('ignores Kubernetes service variables and warns about other unknown ones', () => {
    const { notes } = member([], {
      ETCD_PORT: 'tcp://10.0.0.1:2379',
      ETCD_SERVICE_HOST: '10.0.0.1',
      ETCD_SERVICE_PORT: '2379',
      ETCD_SERVICE_PORT_CLIENT: '2379',
      ETCD_PORT_2379_TCP: 'tcp://10.0.0.1:2379',
      ETCD_PORT_2379_TCP_ADDR: '10.0.0.1',
      ETCD_CLIENT_PORT_2379_TCP_PROTO: 'tcp',
      ETCD_UNSUPPORTED_ARCH: 'arm64',
      ETCD_NAMES: 'n',
    });
    expect(notes.map(({ facts }) => facts['name'])).toEqual(['ETCD_NAMES']);
  });

  test.each([
    ['DATA_DIR', '/var/lib/kvd', '/volume'],
    ['LISTEN_CLIENT_URLS', 'http://0.0.0.0:2379', 'http://127.0.0.1:2379'],
    ['ADVERTISE_CLIENT_URLS', 'http://localhost:2379', 'http://m1:2379'],
  ])('rejects an ETCD_%s that the preset of an image overrides', (name, preset, wanted) => {
    const withEtcd = (value: string): Record<string, string> => ({ [`KVD_${name}`]: preset, [`ETCD_${name}`]: value });
    expect(errorOf([], withEtcd(wanted)).message).toContain(
      `ETCD_${name} has no effect, because KVD_${name} overrides it`,
    );
    expect(member([], withEtcd(preset)).given.size).toBe(1);
  });

  test('accepts an ETCD_DATA_DIR that is another spelling of the preset', () => {
    expect(member([], { KVD_DATA_DIR: '/x', ETCD_DATA_DIR: '/x/' }).values.dataDir).toBe('/x');
  });

  test('falls back to ETCD_CONFIG_FILE', () => {
    const environment = { ETCD_CONFIG_FILE: '/nope' };
    expect(errorOf(['--name=a'], environment).message).toBe('open /nope: no such file or directory');
    expect(errorOf([], { ...environment, KVD_CONFIG_FILE: '/own' }).message).toContain('open /own:');
  });
});

describe('a config file', () => {
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'quorate-flags-'));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  function file(content: unknown): string {
    const path = join(directory, 'kvd.json');
    const isText = typeof content === 'string' || Buffer.isBuffer(content);
    writeFileSync(path, isText ? content : JSON.stringify(content));
    return path;
  }

  test('reads strings, numbers, booleans and durations in nanoseconds', () => {
    const path = file({
      name: 'f',
      'heartbeat-interval': 50,
      'pre-vote': false,
      'backend-batch-interval': 20_000_000,
      'grpc-keepalive-min-time': '3s',
      'listen-client-urls': 'http://127.0.0.1:1,http://127.0.0.1:2',
    });
    const { values, given } = member(['--config-file', path]);
    expect(values).toMatchObject({
      name: 'f',
      heartbeatInterval: 50,
      preVote: false,
      backendBatchInterval: 20,
      grpcKeepaliveMinTime: 3_000,
    });
    expect(values.listenClientUrls).toHaveLength(2);
    expect(given.has('listenClientUrls')).toBe(true);
  });

  test('accepts a byte order mark, nulls, lists and ignored settings', () => {
    const config = {
      name: 'f',
      'wal-dir': null,
      'log-outputs': ['stderr', '/l'],
      logger: 'zap',
      'enable-pprof': true,
      'rpc-transport': 'grpc-js',
    };
    const { values, notes } = member(['--config-file', file(`\uFEFF${JSON.stringify(config)}`)]);
    expect(values).toMatchObject({ name: 'f', walDir: '', logOutputs: ['stderr', '/l'], rpcTransport: 'grpc-js' });
    expect(notes.at(-1)?.facts).toEqual({ settings: 'logger=zap enable-pprof=true' });
  });

  // The expected values are those that etcd 3.6 reads.
  const yaml = `# a member
Name: 0123   # text, whatever YAML sees in it
data-dir:
wal-dir: ~
snapshot-count: 1e4
pre-vote: no
proxy: off
grpc-keepalive-min-time: 3000000000
backend-batch-interval: 20ms
listen-client-urls: https://127.0.0.1:1,https://127.0.0.1:2
auto-compaction-retention: 1
max-txn-ops: 1
max-txn-ops: 0x10
log-outputs: [stderr, /l]
client-transport-security:
  cert-file: /c
  CLIENT-CERT-AUTH: true
  allowed-hostname: [a, b]
peer-transport-security:
  cert-file: /p
  client-cert-auth: true
  allowed-cn: m
  skip-client-san-verification: yes
---
# nothing more
`;

  test.each([
    ['LF', yaml],
    ['CRLF and a byte order mark', `\uFEFF${yaml.replaceAll('\n', '\r\n')}`],
    ['CR', yaml.replaceAll('\n', '\r')],
    ['UTF-16', Buffer.from(`\uFEFF${yaml}`, 'utf16le')],
  ])('reads an etcd YAML file saved with %s', (_, content) => {
    expect(member(['--config-file', file(content)]).values).toMatchObject({
      name: '0123',
      dataDir: '',
      snapshotCount: 10_000,
      preVote: false,
      grpcKeepaliveMinTime: 3_000,
      backendBatchInterval: 20,
      listenClientUrls: [{ port: 1 }, { port: 2 }],
      autoCompactionRetention: '1',
      maxTxnOps: 16,
      logOutputs: ['stderr', '/l'],
      certFile: '/c',
      clientCertAuth: true,
      clientCertAllowedHostname: ['a', 'b'],
      peerCertFile: '/p',
      peerClientCertAuth: true,
      peerCertAllowedCn: ['m'],
      peerSkipClientSanVerification: true,
    });
  });

  test.each([
    ['', ':1: the file has no settings'],
    ['---\n# nothing\n', ':1: the file has no settings'],
    ['name: a\n---\nclient-cert-auth: true\n', ':2: a second YAML document starts here'],
    ['---\n# nothing\n---\nname: a\n', ':3: a second YAML document starts here'],
    ['name: a\n---\n---\n}', ':2: a second YAML document starts here'],
  ])('needs exactly one document: %j', (content, message) => {
    expect(errorOf(['--config-file', file(content)]).message).toContain(message);
  });

  test('reports every error with its line number', () => {
    const path = file(`nme: a
heartbeat-interval: 5.5
debug: true
peer-transport-security:
  cert-fil: /c
  client-cert-auth: maybe
data-dir: {}
`);
    expect(errorOf(['--config-file', path]).message.replaceAll(path, '').split('\n')).toEqual([
      ':1: unknown setting "nme"',
      ':2: invalid value "5.5" for heartbeat-interval: parse error; must be digits only',
      ':3: invalid value "true" for debug: not supported: use --log-level=debug',
      ':5: unknown setting "peer-transport-security.cert-fil"',
      ':6: invalid value "maybe" for peer-transport-security.client-cert-auth: parse error; must be true or false',
      ':7: data-dir must be a string, a number, a boolean or a list of strings',
    ]);
    expect(errorOf(['--config-file', file('name: a\n  data-dir: b\nx: }\n')]).message).toMatch(/:1: .*\n.*:3: /s);
    const unseen = file('name:\u00a0a\npeer-transport-security:\n\tcert-file: /c\ndata-dir:b\nmetrics: basic\n');
    expect(errorOf(['--config-file', unseen]).message.replaceAll(unseen, '').split('\n')).toEqual([
      ':1: the line contains a non-breaking space; use a regular space',
      ':3: Tabs are not allowed as indentation',
      ':4: missing space after the colon',
    ]);
    const ofOthers = file('data_dir: /d\npeer-transport-security:\n  certFile: /c\n// "name": "a"\n');
    expect(errorOf(['--config-file', ofOthers]).message.replaceAll(ofOthers, '').split('\n')).toEqual([
      ':1: unknown setting "data_dir"; use data-dir',
      ':3: unknown setting "peer-transport-security.certFile"; use cert-file',
      ':4: unknown setting "// \\"name\\""; comments start with #',
    ]);
    expect(errorOf(['--config-file', file('name: "a",\nmetrics: basic\n')]).message).toMatch(
      /:1: unexpected comma after the value$/,
    );
    const latin1 = errorOf(['--config-file', file(Buffer.from('name: é', 'latin1'))]).message;
    expect(latin1).toContain('the text is not valid UTF-8; save it as UTF-8');
  });

  test.each([
    ['// member 1\n{\n  "name": "a",\n  "metrics": "basic",\n  "data-dir": "/d"\n}\n', 1],
    ['/* member 1 */\n{\n  "name": "a",\n  "metrics": "basic"\n}\n', 1],
    ['{\n  "name": "a",\n  // more detail\n  "metrics": "basic"\n}\n', 3],
  ])('reports only the comment in the JSON file %j', (text, line) => {
    const path = file(text);
    const { message } = errorOf(['--config-file', path]);
    expect(message).toMatch(new RegExp(`^${path}:${line}: .*comments start with #$`));
  });

  test('accepts keys that repeat the section prefix', () => {
    const config = 'peer-transport-security:\n  peer-client-cert-auth: true\n  peer-trusted-ca-file: /ca\n';
    const { values } = member(['--config-file', file(config)]);
    expect([values.peerClientCertAuth, values.peerTrustedCaFile]).toEqual([true, '/ca']);
  });

  test('supports YAML merge keys, which explicit keys override', () => {
    const config = `client-transport-security: &tls
  cert-file: /own
  key-file: /key
peer-transport-security:
  cert-file: /peer
  <<: *tls
`;
    const { values } = member(['--config-file', file(config)]);
    expect([values.certFile, values.peerCertFile, values.peerKeyFile]).toEqual(['/own', '/peer', '/key']);
    expect(errorOf(['--config-file', file('client-transport-security: &a\n  <<: *a\n  nme: x\n')]).message).toContain(
      'unknown setting "client-transport-security.nme"',
    );
    expect(errorOf(['--config-file', file('client-transport-security:\n  <<: x\n')]).message).toContain(
      ':2: << must refer to a mapping',
    );
  });

  test('rejects the flags and variables that it would override', () => {
    const path = file({ name: 'f' });
    const environment = { KVD_NAME: 'g', ETCD_CLIENT_CERT_AUTH: 'true', KVD_CONFIG_FILE: '/other' };
    const { message } = errorOf(['--config-file', path, '--data-dir', '/d'], environment);
    expect(message.replaceAll(path, 'FILE').split('\n')).toEqual([
      expect.stringContaining('"KVD_CONFIG_FILE" is shadowed'),
      '--data-dir has no effect with a config file: set data-dir in FILE, or remove the flag',
      'KVD_NAME conflicts with name at FILE:1: use the same value, or set the variable to an empty string',
      'ETCD_CLIENT_CERT_AUTH has no effect with a config file: set client-cert-auth in FILE, or set the variable to an empty string',
    ]);
  });

  test('accepts another spelling of its paths, but not of other settings', () => {
    const path = file({ name: 'f', 'data-dir': '/x/', 'wal-dir': 'wal' });
    const { values } = member(['--config-file', path, '--wal-dir=./wal'], { KVD_DATA_DIR: '/x' });
    expect(values).toMatchObject({ dataDir: '/x/', walDir: 'wal' });
    expect(errorOf(['--config-file', path, '--name=./f']).message).toContain('--name conflicts with name');
    expect(errorOf(['--config-file', file({ name: 'f' }), '--data-dir=.']).message).toContain('has no effect');
  });

  test('accepts flags and variables that agree with it, and replaces other ETCD_ variables', () => {
    const path = file({ name: 'f', 'client-cert-auth': true, 'scrub-interval': '60m' });
    const { values, notes } = member(['--config-file', path, '--name=f', '--logger=zap', '--pre-vote'], {
      KVD_SCRUB_INTERVAL: '1h',
      KVD_DATA_DIR: '',
      ETCD_DATA_DIR: '/d',
      ETCD_DEBUG: 'true',
      ETCD_CLIENT_CERT_AUTH: 'false',
    });
    expect(values).toMatchObject({ name: 'f', dataDir: '', clientCertAuth: true });
    expect(notes.map(({ facts }) => facts)).toContainEqual({
      variables: 'ETCD_DATA_DIR ETCD_CLIENT_CERT_AUTH ETCD_DEBUG',
    });
  });

  test('reads the config file path from the environment', () => {
    expect(member([], { KVD_CONFIG_FILE: file({ name: 'f' }) }).values.name).toBe('f');
  });

  test.each([
    ['{', ':1: Flow map must end with a }'],
    ['[]', ':1: must be a mapping of settings, such as "name: default"'],
    ['name:default', ':1: must be a mapping of settings, such as "name: default"'],
    ['client-transport-security: /cert.pem', ':1: client-transport-security must be a mapping of settings'],
    ['{"nonsense":1}', 'unknown setting "nonsense"'],
    ['{"name":{}}', 'name must be a string, a number, a boolean or a list of strings'],
    ['{"heartbeat-interval":"x"}', 'invalid value "x" for heartbeat-interval: parse error; must be digits only'],
  ])('rejects %s', (content, message) => {
    expect(errorOf(['--config-file', file(content)]).message).toContain(message);
  });

  test('rejects a missing file with the same message as etcd', () => {
    expect(errorOf(['--config-file', '/nope']).message).toBe('open /nope: no such file or directory');
  });
});

test('every flag of kvd accepts its default', () => {
  for (const spec of Object.values(flagTable)) expect(() => spec.parse(spec.default)).not.toThrow();
});

test('derives flag and environment variable names from the field name', () => {
  expect(flagName('initialAdvertisePeerUrls')).toBe('initial-advertise-peer-urls');
  expect(environmentName('initial-advertise-peer-urls')).toBe('KVD_INITIAL_ADVERTISE_PEER_URLS');
});
