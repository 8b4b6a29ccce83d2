/**
 * Runs unmodified third-party clients against etcd and kvd, and requires identical responses: etcd3
 * (npm), python3-etcd3, aetcd, etcd3gw, tooz, grpc-java and jetcd. Each runs on one member, on
 * three, and with authentication. Java runs only where it adds coverage, because each run starts a
 * JVM.
 */
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { runCommand } from '../../support/cli/kvctl.ts';
import { root } from '../../support/root.ts';
import { enableUsers } from '../../support/security/users.ts';
import { EtcdProcess, installedEtcds, needsEtcd } from '../../support/servers/etcd-process.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';
import { grpcScenario, JavaScenario, type JavaSource, jetcdScenario } from '../../support/third-party/java-scenario.ts';
import { npmEtcd3Scenario } from '../../support/third-party/npm-etcd3-scenario.ts';
import { pythonWith } from '../../support/third-party/python.ts';

const installation = installedEtcds().at(-1);
const support = join(root, 'test', 'support', 'third-party');

const pythonForEtcd3 = pythonWith('etcd3');
const pythonForAetcd = pythonWith('aetcd');
const pythonForGateway = pythonWith('etcd3gw', 'tooz');

async function pythonScenario(
  python: string | undefined,
  file: string,
  endpoints: readonly string[],
  user?: string,
): Promise<unknown[]> {
  const scenario = [join(support, file), endpoints.at(-1)!, ...(user === undefined ? [] : [user])];
  const { code, stdout, stderr } = await runCommand(python!, scenario, { limitMs: 60_000 });
  // The library's threads print errors on close, so only the exit code counts.
  expect(code, stderr).toBe(0);
  return stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as unknown);
}

const compiled = new Map<JavaSource, JavaScenario>();
afterAll(() => {
  for (const scenario of compiled.values()) scenario.close();
});

async function javaScenario(source: JavaSource, endpoints: readonly string[], user?: string): Promise<unknown[]> {
  const scenario = compiled.get(source) ?? (await JavaScenario.compile(source));
  compiled.set(source, scenario);
  return scenario.run(endpoints.at(-1)!, user);
}

interface Setting {
  readonly name: string;
  readonly size: number;
  /**
   * The user to log in as, whose password equals its name. Without one, authentication is disabled.
   */
  readonly user?: string;
}

const one: Setting = { name: 'one member', size: 1 };
const three: Setting = { name: 'three members', size: 3 };
const withUser: Setting = { name: 'one member with users', size: 1, user: 'caller' };
/** For operations that need the root role, such as snapshots. */
const asRoot: Setting = { name: 'one member as root', size: 1, user: 'root' };
const clients = [
  { name: 'npm etcd3', scenario: npmEtcd3Scenario, runs: true, steps: 20, clusters: [one, three, withUser] },
  {
    name: 'python3-etcd3',
    scenario: pythonScenario.bind(undefined, pythonForEtcd3, 'python_etcd3_scenario.py'),
    runs: pythonForEtcd3 !== undefined,
    steps: 20,
    // The library sends tokens over TLS only.
    clusters: [one, three],
  },
  {
    name: 'aetcd',
    scenario: pythonScenario.bind(undefined, pythonForAetcd, 'python_aetcd_scenario.py'),
    runs: pythonForAetcd !== undefined,
    steps: 22,
    clusters: [three, asRoot],
  },
  {
    name: 'python3-etcd3gw and python3-tooz',
    scenario: pythonScenario.bind(undefined, pythonForGateway, 'python_gateway_scenario.py'),
    runs: pythonForGateway !== undefined,
    steps: 13,
    clusters: [one, withUser],
  },
  {
    name: 'gRPC for Java',
    scenario: javaScenario.bind(undefined, grpcScenario),
    runs: grpcScenario.canRun,
    steps: 24,
    clusters: [one],
  },
  {
    name: 'jetcd',
    scenario: javaScenario.bind(undefined, jetcdScenario),
    runs: jetcdScenario.canRun,
    steps: 23,
    clusters: [asRoot],
  },
];

describe.each(clients)('$name', needsEtcd, ({ name, scenario, runs, steps, clusters }) => {
  let etcd: EtcdProcess;
  let expected: unknown[];
  beforeAll(async () => {
    if (!runs) return;
    etcd = await EtcdProcess.start({ installation: installation! });
    expected = await scenario([etcd.endpoint]);
    expect(expected.length).toBeGreaterThanOrEqual(steps);
  });
  afterAll(() => etcd?.stop());

  test.each(clusters)('gets the same responses from $name as from etcd', needs(name, runs), async ({ size, user }) => {
    const cluster = await KvdCluster.start(size);
    try {
      if (user !== undefined) {
        // The root user always exists.
        await enableUsers(cluster.endpoints[0]!, user === 'root' ? [] : [{ name: user, access: 'READWRITE' }]);
      }
      expect(await scenario(cluster.endpoints, user)).toEqual(expected);
    } finally {
      await cluster.close();
    }
  });
});
