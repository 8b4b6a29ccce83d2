/**
 * Runs CoreDNS, Traefik's provider and Vault's storage backend against etcd and kvd: their own
 * tests, and their behavior when a member is killed.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { Resolver } from 'node:dns/promises';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { isDeepStrictEqual } from 'node:util';
import { findProgram, needs } from '@quorate/base/testing';
import { Client } from 'quorate/client';
import { afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { freePorts } from '../support/ports.ts';
import { EtcdProcess, installedEtcds } from '../support/servers/etcd-process.ts';
import { KvdCluster, kvdProgram, waitFor } from '../support/servers/kvd-process.ts';
import { GoModule } from '../support/third-party/go-tests.ts';

const etcd = installedEtcds().at(-1);
const needsGoAndEtcd = needs('go and etcd', findProgram('go') !== undefined && etcd !== undefined);
const coredns = new GoModule('programs/coredns');
const traefik = new GoModule('programs/traefik');
const vault = new GoModule('programs/vault');

/** Holds test output and program settings. It is kept for inspection. */
let directory: string;
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), 'programs-'));
});

describe('passes on kvd the tests that pass on etcd', { ...needsGoAndEtcd, timeout: 3_600_000 }, () => {
  test.each([
    { name: "CoreDNS' plugin", module: coredns, path: 'github.com/coredns/coredns/plugin/etcd', tags: 'etcd' },
    { name: "Traefik's library", module: traefik, path: 'github.com/kvtools/etcdv3' },
    { name: "Vault's storage", module: vault, path: '.' },
  ])('$name', async ({ module, path, tags }) => {
    const tests = await module.tests(path, tags);
    const log = join(directory, 'log');
    const passed = async (program: string): Promise<string[]> => {
      const results = await tests.run(tests.names, { program, ports: [4001, 2379] }, log);
      return [...results].filter(([, result]) => result === 'pass').map(([test]) => test);
    };
    const expected = await passed(etcd!.etcd);
    expect(expected, log).not.toEqual([]);
    expect(await passed(kvdProgram), log).toEqual(expected);
  });
});

/** Three members, each of which can be killed. */
interface Cluster {
  readonly endpoints: readonly string[];
  kill(member: number): Promise<unknown>;
  close(): Promise<void>;
}

const clusters: Readonly<Record<string, () => Promise<Cluster>>> = {
  async etcd() {
    const members = await EtcdProcess.startCluster(3, etcd!);
    return {
      endpoints: members.map(({ endpoint }) => endpoint),
      kill: (member) => members[member]!.kill(),
      close: async () => {
        for (const member of members) member.stop();
      },
    };
  },
  async kvd() {
    const cluster = await KvdCluster.start(3);
    return {
      endpoints: cluster.endpoints,
      kill: (member) => cluster.members[member]!.kill('SIGKILL'),
      close: () => cluster.close(),
    };
  },
};

/** Retries a write, because etcd drops proposals when it loses its leader. */
function acknowledged(write: () => Promise<unknown>): Promise<true> {
  const once = (): Promise<true | undefined> =>
    write().then(
      () => true,
      () => undefined,
    );
  return waitFor('an acknowledged write', 60_000, once);
}

/** The configuration that Traefik's provider derived from the keys. */
interface Configuration {
  readonly http?: {
    readonly routers: Readonly<Record<string, object>>;
    readonly services: Readonly<Record<string, { loadBalancer: { servers: readonly { url: string }[] } }>>;
  };
}

describe.each(Object.keys(clusters))('on %s', { ...needsGoAndEtcd, timeout: 3_600_000 }, (name) => {
  let cluster: Cluster;
  let client: Client;
  let program: ChildProcess | undefined;
  const put = (key: string, value: string | object): Promise<unknown> =>
    client.kv.put(key, typeof value === 'string' ? value : JSON.stringify(value));

  beforeEach(async () => {
    cluster = await clusters[name]!();
    client = new Client({ endpoints: cluster.endpoints });
  });
  afterEach(async () => {
    program?.kill('SIGKILL');
    client?.close();
    await cluster?.close();
  });

  test('CoreDNS serves the stored records, also after a member is killed', async () => {
    const [port] = await freePorts(1);
    const corefile = join(directory, 'Corefile');
    const endpoints = cluster.endpoints.map((endpoint) => `http://${endpoint}`).join(' ');
    const plugins = ['bind 127.0.0.1', 'errors', 'etcd {', 'path /dns', `endpoint ${endpoints}`, '}'];
    writeFileSync(corefile, [`test:${port} {`, ...plugins, '}', ''].join('\n'));
    program = spawn(await coredns.program(), ['-conf', corefile], { stdio: 'ignore' });
    const resolver = new Resolver();
    resolver.setServers([`127.0.0.1:${port}`]);
    const addresses = (...expected: readonly string[]): Promise<true> =>
      waitFor(`addresses ${expected.join()}`, 60_000, async () => {
        const found = await resolver.resolve4('web.test').catch(() => []);
        return isDeepStrictEqual(found.toSorted(), expected) ? true : undefined;
      });

    await put('/dns/test/web/a', { host: '127.0.0.11', port: 80 });
    await put('/dns/test/web/b', { host: '127.0.0.12', port: 81 });
    await put('/dns/test/text', { text: 'some words' });
    await addresses('127.0.0.11', '127.0.0.12');
    const services = await resolver.resolveSrv('web.test');
    expect(services.map((service) => service.port).toSorted()).toEqual([80, 81]);
    expect(await resolver.resolveTxt('text.test')).toEqual([['some words']]);

    await cluster.kill(0);
    await acknowledged(() => client.kv.delete('/dns/test/web/a'));
    await addresses('127.0.0.12');
  });

  test("Traefik's provider follows the keys, also after a member was killed", async () => {
    await put('traefik/http/routers/web/rule', 'Host(`web.test`)');
    await put('traefik/http/routers/web/service', 'web');
    await put('traefik/http/services/web/loadBalancer/servers/0/url', 'http://127.0.0.11:80');
    program = spawn(await traefik.program(), cluster.endpoints, { stdio: ['ignore', 'pipe', 'ignore'] });
    let latest: Configuration | undefined;
    createInterface(program.stdout!).on('line', (line) => {
      latest = JSON.parse(line) as Configuration;
    });
    const servers = (...urls: readonly string[]): Promise<true> =>
      waitFor(`servers ${urls.join()}`, 60_000, async () => {
        const found = latest?.http?.services['web']?.loadBalancer.servers.map(({ url }) => url);
        return isDeepStrictEqual(found, urls) ? true : undefined;
      });

    await servers('http://127.0.0.11:80');
    await cluster.kill(0);
    await acknowledged(() => put('traefik/http/services/web/loadBalancer/servers/1/url', 'http://127.0.0.12:80'));
    await servers('http://127.0.0.11:80', 'http://127.0.0.12:80');
    expect(latest?.http?.routers['web']).toEqual({ rule: 'Host(`web.test`)', service: 'web' });
  });
});
