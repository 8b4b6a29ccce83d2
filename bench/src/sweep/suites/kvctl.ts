/** The commands of kvctl on kvd, beside those of etcdctl and etcdutl on etcd. Times include the program's startup. */
import { existsSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ServerProcess } from '@quorate/test/launcher';
import { findEtcd } from '../../servers/programs.ts';
import { unique } from '../data.ts';
import { executableOf, type LoadedServer, startLoadedServer, startServer } from '../server.ts';
import type { Operation, Row, Suite } from '../suite.ts';

/** All loaded keys start with this. */
const loadedPrefix = '0';
const mirrorWithinMs = 60_000;

export const kvctl: Suite<LoadedServer> = {
  name: 'kvctl',
  peer: 'etcd',
  defaultSetups: ['kvd'],
  optionalSetups: [],
  open: startLoadedServer,
  rows: [
    command('put', ['put', 'hello', 'world']),
    command('endpoint status', ['endpoint', 'status', '-w', 'table']),
    ...[[], ['--keys-only'], ['-w', 'json'], ['-w', 'fields'], ['-w', 'protobuf']].map((flags) =>
      command(['get --prefix', ...flags].join(' '), ['get', '--prefix', loadedPrefix, ...flags]),
    ),
    { name: 'snapshot save', prepare: save },
    { name: 'snapshot status', prepare: (server) => onSnapshot(server, 'status', []) },
    {
      name: 'snapshot restore',
      prepare(server) {
        const dataDir = join(server.options.directory, 'restored');
        rmSync(dataDir, { recursive: true, force: true });
        return onSnapshot(server, 'restore', ['--data-dir', dataDir]);
      },
    },
    {
      name: 'del --prefix 10,000',
      async prepare(server) {
        await server.client.json.putAll(server.data.entries('old/', 10_000));
        return online(server, ['del', '--prefix', 'old/']);
      },
    },
    { name: 'make-mirror 1,000', prepare: mirror },
  ],
};

function command(name: string, args: readonly string[]): Row<LoadedServer> {
  return { name, prepare: (server) => online(server, args) };
}

function online(server: LoadedServer, args: readonly string[]): Operation {
  return toCompletion(server, 'etcdctl', ['--endpoints', server.member.endpoint, '--command-timeout', '60s', ...args]);
}

function save(server: LoadedServer): Operation {
  rmSync(snapshotOf(server), { force: true });
  return online(server, ['snapshot', 'save', snapshotOf(server)]);
}

async function onSnapshot(server: LoadedServer, action: string, flags: readonly string[]): Promise<Operation> {
  if (!existsSync(snapshotOf(server))) await save(server).run();
  return toCompletion(server, 'etcdutl', ['snapshot', action, snapshotOf(server), ...flags]);
}

async function mirror(server: LoadedServer): Promise<Operation> {
  const { options, member, data } = server;
  const directory = join(options.directory, unique('mirror'));
  const target = await startServer({ ...options, directory, port: options.port + 2 });
  const prefix = data.prefix(1_000);
  const args = ['--endpoints', member.endpoint, 'make-mirror', '--prefix', prefix, target.member.endpoint];
  let program: ServerProcess;
  return {
    async run() {
      program = launch(server, 'etcdctl', args);
      // The interval is short and constant, because the wait is measured.
      for (const endMs = performance.now() + mirrorWithinMs; (await target.client.json.count(prefix)) < 1_000; ) {
        if (program.exitStatus !== undefined || performance.now() > endMs)
          throw new Error(`the mirror is incomplete\n${program.log()}`);
        await sleep(10);
      }
      // The CPU time of a child counts once it has exited.
      await program.kill();
    },
    async cleanUp() {
      target.client.close();
      await target.member.kill();
      rmSync(directory, { recursive: true });
    },
  };
}

type EtcdTool = 'etcdctl' | 'etcdutl';

function toCompletion(server: LoadedServer, tool: EtcdTool, args: readonly string[]): Operation {
  return {
    async run() {
      const program = launch(server, tool, args);
      const status = await program.exited;
      if (status !== 0) throw new Error(`the command exited with ${status}\n${program.log().slice(-1_000)}`);
    },
    cleanUp: () => rmSync(outputOf(server)),
  };
}

/** kvctl has the commands of both tools. The output goes to a file, as with a redirection. */
function launch(server: LoadedServer, tool: EtcdTool, args: readonly string[]): ServerProcess {
  const { setup, checkout } = server.options;
  const program =
    setup === 'etcd' ? [join(dirname(findEtcd()!), tool)] : [process.execPath, executableOf(checkout, 'kvctl')];
  return new ServerProcess([...program, ...args], outputOf(server));
}

function snapshotOf({ options }: LoadedServer): string {
  return join(options.directory, 'snapshot');
}

function outputOf({ options }: LoadedServer): string {
  return join(options.directory, 'output');
}
