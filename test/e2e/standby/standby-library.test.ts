/**
 * The standby group API with real processes and authentication, on kvd and etcd. The active process
 * is killed; its successor is then paused beyond its lease, and its writes must be fenced.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { needs } from '@quorate/base/testing';
import { Client, StandbyAdmin } from 'quorate/client';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { EtcdProcess, installedEtcds } from '../../support/servers/etcd-process.ts';
import { KvdCluster, waitFor } from '../../support/servers/kvd-process.ts';

const here = dirname(fileURLToPath(import.meta.url));
const oracle = installedEtcds().at(-1);

/** Writes its token to a key while it is active, and prints when it becomes active or is fenced. */
const program = `
import { Client, op } from 'quorate/client';
import { StandbyGroup } from 'quorate/client';
const [endpoints, name] = process.argv.slice(1);
const client = new Client({ endpoints: endpoints.split(','), username: 'reporter', password: 'secret' });
const group = new StandbyGroup(client, 'reports', {
  name,
  address: name + ':80',
  onRole: ({ role, why }) => console.log(role + ': ' + why),
  onProblem: (problem) => console.log('problem: ' + problem?.message),
});
await group.run(async ({ token, signal, isActive }) => {
  console.log('active ' + token);
  for (;;) {
    const write = { compare: [isActive()], success: [op.put('writer', String(token))] };
    const { succeeded } = await client.kv.txn(write, { retry: 'always' });
    if (!succeeded) break;
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  console.log('rejected ' + token);
  if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve));
});
`;

/** Enables authentication, with only the permissions that the group and the program need. */
async function enableAuth(endpoints: readonly string[]): Promise<void> {
  const client = new Client({ endpoints });
  const { auth } = client;
  await auth.userAdd('root', 'secret');
  await auth.roleAdd('root');
  await auth.userGrantRole('root', 'root');
  await auth.userAdd('reporter', 'secret');
  await auth.roleAdd('reporter');
  await auth.roleGrantPermission('reporter', 'READWRITE', 'standby/reports/', { prefix: true });
  await auth.roleGrantPermission('reporter', 'READWRITE', 'writer');
  await auth.userGrantRole('reporter', 'reporter');
  await auth.enable();
  client.close();
}

/** A process that is a member of the group. */
class Runner {
  readonly lines: string[] = [];
  readonly #child: ChildProcess;

  constructor(endpoints: readonly string[], name: string) {
    const args = ['--input-type=module', '-e', program, endpoints.join(), name];
    this.#child = spawn(process.execPath, args, { cwd: here, stdio: ['ignore', 'pipe', 'inherit'] });
    createInterface({ input: this.#child.stdout! }).on('line', (line) => this.lines.push(line));
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  async kill(): Promise<void> {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    const gone = once(this.#child, 'exit');
    this.#child.kill('SIGKILL');
    await gone;
  }
}

const stores = [
  {
    name: 'kvd',
    isThere: true,
    start: async () => {
      const cluster = await KvdCluster.start(3);
      return { endpoints: cluster.endpoints, stop: () => cluster.close() };
    },
  },
  {
    name: 'etcd',
    isThere: oracle !== undefined,
    start: async () => {
      const etcd = await EtcdProcess.start({ installation: oracle! });
      return { endpoints: [etcd.endpoint], stop: async () => etcd.stop() };
    },
  },
];

for (const { name, isThere, start } of stores) {
  describe(`on ${name}`, needs(name, isThere), () => {
    let store: Awaited<ReturnType<typeof start>>;
    let client: Client;
    const runners = new Map<string, Runner>();
    beforeAll(async () => {
      store = await start();
      await enableAuth(store.endpoints);
      client = new Client({ endpoints: store.endpoints, username: 'reporter', password: 'secret' });
    });
    afterEach(() => Promise.all([...runners.values()].map((runner) => runner.kill())));
    afterAll(async () => {
      client?.close();
      await store?.stop();
    });

    test('keeps one process active at a time, and fences writes from earlier ones', async () => {
      const admin = new StandbyAdmin(client, 'reports');
      await admin.set({ failoverDelay: 5 });
      for (const one of ['a', 'b', 'c']) runners.set(one, new Runner(store.endpoints, one));
      const until = <T>(what: string, probe: () => Promise<T | undefined>): Promise<T> =>
        waitFor(what, 60_000, probe).catch((error: unknown) => {
          const said = [...runners].map(([one, { lines }]) => `--- ${one}\n${lines.join('\n')}`);
          throw new Error(`${String(error)}\n${said.join('\n')}`);
        });
      const next = (before: number): Promise<{ name: string; token: number }> =>
        until('another active process', async () => {
          const [role] = await admin.active();
          const line = `active ${role?.token}`;
          const isNew = role !== undefined && role.token! > before && runners.get(role.active!)!.lines.includes(line);
          // Waits for its first write.
          const { kvs } = await client.kv.get('writer');
          if (!isNew || String(kvs[0]?.value) !== String(role.token)) return undefined;
          return { name: role.active!, token: role.token! };
        });

      const first = await next(0);
      await runners.get(first.name)!.kill();
      const second = await next(first.token);
      expect(second.name).not.toBe(first.name);

      const stopped = runners.get(second.name)!;
      stopped.signal('SIGSTOP');
      const third = await next(second.token);
      expect(third.name).not.toBe(second.name);
      stopped.signal('SIGCONT');
      const rejection = `rejected ${second.token}`;
      await until('a rejected write', async () => (stopped.lines.includes(rejection) ? true : undefined));

      // The newest holder wrote last, and no stale write came in between.
      const { kvs, header } = await client.kv.get('writer');
      expect(String(kvs[0]!.value)).toBe(String(third.token));
      const tokens: number[] = [];
      for await (const update of client.watch('writer', { startRevision: kvs[0]!.createRevision })) {
        if (update.kind !== 'events') continue;
        for (const { kv } of update.events) tokens.push(Number(kv.value));
        if (update.events.at(-1)!.kv.modRevision >= header.revision) break;
      }
      expect(tokens).toEqual([...tokens].sort((a, b) => a - b));
      expect([...new Set(tokens)]).toEqual([first.token, second.token, third.token]);
    });
  });
}
