/**
 * Runs unmodified third-party clients against etcd and kvd, and requires identical responses: etcd3
 * (npm), python3-etcd3, aetcd, etcd3gw, tooz, grpc-java and jetcd. Each runs on one member, on
 * three, and with authentication. Java runs only where it adds coverage, because each run starts a
 * JVM.
 */
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needs } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { EtcdProcess, installedEtcds, needsEtcd } from '../support/etcd-process.ts';
import { grpcStory, type JavaSource, JavaStory, jetcdStory } from '../support/java-story.ts';
import { runCommand } from '../support/kvctl.ts';
import { KvdCluster } from '../support/kvd-process.ts';
import { npmEtcd3Story } from '../support/npm-etcd3-story.ts';
import { pythonWith } from '../support/python.ts';
import { enableUsers } from '../support/users.ts';

const installation = installedEtcds().at(-1);
const support = join(dirname(dirname(fileURLToPath(import.meta.url))), 'support');

const pythonForEtcd3 = pythonWith('etcd3');
const pythonForAetcd = pythonWith('aetcd');
const pythonForGateway = pythonWith('etcd3gw', 'tooz');

async function pythonStory(
  python: string | undefined,
  file: string,
  endpoints: readonly string[],
  user?: string,
): Promise<unknown[]> {
  const story = [join(support, file), endpoints.at(-1)!, ...(user === undefined ? [] : [user])];
  const { code, stdout, stderr } = await runCommand(python!, story, { limitMs: 60_000 });
  // The library's threads print errors on close, so only the exit code counts.
  expect(code, stderr).toBe(0);
  return stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as unknown);
}

const compiled = new Map<JavaSource, JavaStory>();
afterAll(() => {
  for (const story of compiled.values()) story.close();
});

async function javaStory(source: JavaSource, endpoints: readonly string[], user?: string): Promise<unknown[]> {
  const story = compiled.get(source) ?? (await JavaStory.compile(source));
  compiled.set(source, story);
  return story.tell(endpoints.at(-1)!, user);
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
  { name: 'npm etcd3', story: npmEtcd3Story, runs: true, steps: 20, clusters: [one, three, withUser] },
  {
    name: 'python3-etcd3',
    story: pythonStory.bind(undefined, pythonForEtcd3, 'python_etcd3_story.py'),
    runs: pythonForEtcd3 !== undefined,
    steps: 20,
    // The library sends tokens over TLS only.
    clusters: [one, three],
  },
  {
    name: 'aetcd',
    story: pythonStory.bind(undefined, pythonForAetcd, 'python_aetcd_story.py'),
    runs: pythonForAetcd !== undefined,
    steps: 22,
    clusters: [three, asRoot],
  },
  {
    name: 'python3-etcd3gw and python3-tooz',
    story: pythonStory.bind(undefined, pythonForGateway, 'python_gateway_story.py'),
    runs: pythonForGateway !== undefined,
    steps: 13,
    clusters: [one, withUser],
  },
  {
    name: 'gRPC for Java',
    story: javaStory.bind(undefined, grpcStory),
    runs: grpcStory.canRun,
    steps: 24,
    clusters: [one],
  },
  {
    name: 'jetcd',
    story: javaStory.bind(undefined, jetcdStory),
    runs: jetcdStory.canRun,
    steps: 23,
    clusters: [asRoot],
  },
];

describe.each(clients)('$name', needsEtcd, ({ name, story, runs, steps, clusters }) => {
  let etcd: EtcdProcess;
  let expected: unknown[];
  beforeAll(async () => {
    if (!runs) return;
    etcd = await EtcdProcess.start({ installation: installation! });
    expected = await story([etcd.endpoint]);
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
      expect(await story(cluster.endpoints, user)).toEqual(expected);
    } finally {
      await cluster.close();
    }
  });
});
