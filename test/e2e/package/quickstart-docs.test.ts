/**
 * Follows docs/quickstart.md, docs/run-on-one-host.md and docs/run-a-fleet.md, with free ports, in
 * projects that link to the built package.
 */
import { execFile } from 'node:child_process';
import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { findProgram, needs } from '@quorate/base/testing';
import { expect, onTestFinished, test } from 'vitest';
import { commandPath } from '../../support/cli/command-path.ts';
import { CommandSession } from '../../support/cli/command-session.ts';
import { freePorts } from '../../support/ports.ts';
import { root } from '../../support/root.ts';
import { waitFor } from '../../support/servers/kvd-process.ts';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');

function blocks(page: string, language: string): string[] {
  const pattern = new RegExp(`^\`\`\`${language}\n([^]*?)^\`\`\`$`, 'gm');
  // The wrappers on the PATH replace npx, which takes a second to start.
  return [...page.matchAll(pattern)].map((match) => match[1]!.replaceAll(/npx --no -- |node_modules\/\.bin\//g, ''));
}

/** Derives the rehearsal from the commands of a restore, as the one-host guide describes. */
const rehearsalOf = (restore: string): string =>
  restore.replace(/^mv .*\n/, '').replace('--data-dir data', '--data-dir restored');

/** A directory in which quorate is installed. */
class Project {
  readonly directory = mkdtempSync(join(tmpdir(), 'quorate-guide-'));
  readonly #path = commandPath(join(this.directory, 'bin'));

  constructor() {
    mkdirSync(join(this.directory, 'node_modules'));
    symlinkSync(root, join(this.directory, 'node_modules', 'quorate'), 'junction');
    onTestFinished(() => rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 }));
  }

  save(name: string, text: string): void {
    writeFileSync(join(this.directory, name), text);
  }

  /** Starts a command that keeps running. */
  start(command: string, env: Readonly<Record<string, string>> = {}): CommandSession {
    const script = `cd '${this.directory}'; ${command.replace(/(?:node|kvctl|kvd) /, 'exec $&')}`;
    const session = new CommandSession(['/bin/sh', '-ec', script], { PATH: this.#path, ...env });
    onTestFinished(() => session.kill());
    return session;
  }

  async run(script: string): Promise<string> {
    const options = { cwd: this.directory, env: { ...process.env, PATH: this.#path } };
    return (await promisify(execFile)('/bin/sh', ['-ec', script], options)).stdout;
  }

  /** Repeats a script until it succeeds and prints `text`. */
  async until(script: string, text: string): Promise<void> {
    const output = (): Promise<string> => this.run(script).catch(() => '');
    await waitFor(`${script} to print ${text}`, 60_000, async () => (await output()).includes(text) || undefined);
  }
}

test('the quickstart grows its program to three replicas, and kills one', needs('mv'), async () => {
  const ports = await freePorts(6);
  // The page derives its ports from the replica's number.
  const page = read('docs/quickstart.md')
    .replaceAll(/:([123])24(79|80)/g, (_, n, kind) => `:${ports[n - 1 + (kind === '79' ? 0 : 3)]}`)
    .replace(/\$\{n\}2479/, `\${[${ports.slice(0, 3)}][n - 1]}`)
    .replace(/\$\{n\}2480/, `\${[${ports.slice(3)}][n - 1]}`);
  const [single, status] = blocks(page, 'console').map((block) => /^\$ (.*)\n([^…]*)/.exec(block)!);
  const [grow, kill, restart, stop] = blocks(page, 'sh');
  const project = new Project();
  const [program, openReplica] = blocks(page, 'js') as [string, string];

  project.save('app.mjs', program);
  const alone = project.start(single![1]!);
  await alone.says(new RegExp(`^${single![2]}`));
  alone.signal('SIGINT');
  await alone.ended();

  project.save(
    'app.mjs',
    program.replace(/^const db = .*\n/m, () => openReplica),
  );
  // One shell runs all steps, as in a terminal. Its last lines clean up after a failure.
  const shell = new CommandSession(['/bin/sh']);
  onTestFinished(async () => {
    shell.type('kill -9 $first $second $third\nwait\nexit\n');
    await shell.ended();
  });
  shell.type(`cd '${project.directory}'\n${grow}`);
  await project.until(status![1]!, status![2]!);
  expect((await fetch(/<(http:\S+dashboard)>/.exec(page)![1]!)).status).toBe(200);
  const numbers = (): number[] => [...shell.stdout.matchAll(/report (\d+)\n/g)].map(([, number]) => Number(number));

  shell.type(`${kill}wait $first\necho killed\n`);
  await shell.says(/killed\n/);
  const last = Math.max(2, ...numbers());
  await waitFor('a new report', 60_000, async () => numbers().some((number) => number > last) || undefined);
  // Only the job that Ctrl-C interrupted may be older than the cluster.
  expect(numbers()).not.toContain(1);

  shell.type(restart!);
  await project.until(`kvctl --endpoints 127.0.0.1:${ports[0]} fleet status`, status![2]!);
  shell.type(`${stop}wait\nfirst= second= third=\necho stopped\n`);
  await shell.says(/stopped\n/);
});

test('the one-host guide runs a service, and restores it', needs('date'), async () => {
  const page = read('docs/run-on-one-host.md');
  const [start, put, , backUp, restore] = blocks(page, 'sh');
  const project = new Project();
  // The member's thread can serve kvctl before the program has installed its signal handlers.
  project.save('service.mjs', `${blocks(page, 'javascript')[0]}console.log('started');`);

  const service = project.start(start!);
  await service.says(/started/);
  await project.until(put!, 'OK');
  await project.run(`${backUp}${rehearsalOf(restore!)}kvctl --data-dir data put hello lost`);
  service.signal('SIGTERM');
  expect(await service.ended()).toMatchObject({ end: 0 });

  await project.run(restore!);
  // A second restore must not overwrite the data that the first one moved aside.
  await expect(project.run(restore!)).rejects.toThrow('data.old');
  const restored = project.start(start!);
  await restored.says(/started/);
  await project.until('kvctl --data-dir data get hello', 'world');
  restored.signal('SIGINT');
  expect(await restored.ended()).toMatchObject({ end: 0 });
});

test('the one-host guide restores a continuous backup, and shows the data', needs('mv'), async () => {
  const [port, peerPort] = await freePorts(2);
  const page = read('docs/run-on-one-host.md').replaceAll(':2379', `:${port}`);
  const commands = blocks(page, 'sh');
  const [start, put] = commands;
  const [record, restore, get, serve] = ['backup run', 'backup restore', 'get --prefix', 'kvd '].map(
    (words) => commands.find((command) => command.includes(words))!,
  );
  const options = /Add `(.+?)` and `(.+?)` to the options/.exec(page)!.slice(1).join(', ');
  const dashboard = /<(http:\S+dashboard)>/.exec(page)![1]!;
  const project = new Project();
  project.save('service.mjs', blocks(page, 'javascript')[0]!.replace('shared: true', `$&, ${options}`));

  const service = project.start(start!);
  await project.until(put!, 'OK');
  expect(await project.run(get!)).toBe('hello\nworld\n');
  expect((await fetch(dashboard)).status).toBe(200);
  const recorder = project.start(record!);
  await project.until('kvctl backup verify backups; echo verified', 'verified');
  await project.run('kvctl --data-dir data put hello again');
  await project.until('kvctl backup changes backups', 'PUT hello');
  await Promise.all([service.kill(), recorder.kill()]);

  await project.run(`mv data data.old\n${restore}`);
  const url = `http://127.0.0.1:${port}`;
  project.start(serve!, {
    KVD_LISTEN_CLIENT_URLS: url,
    KVD_ADVERTISE_CLIENT_URLS: url,
    KVD_LISTEN_PEER_URLS: `http://127.0.0.1:${peerPort}`,
  });
  await project.until(get!.replace('--data-dir data', `--endpoints ${url}`), 'hello\nagain\n');
  expect((await fetch(dashboard)).status).toBe(200);
});

const hasTools = ['curl', 'openssl'].every((name) => findProgram(name) !== undefined);

test('the production guide runs a fleet, and restores it', needs('curl and openssl', hasTools), async () => {
  const [peerPort, metricsPort] = await freePorts(2);
  const page = read('docs/run-a-fleet.md')
    .replaceAll('10.0.0.', '127.0.0.')
    .replaceAll(':2380', `:${peerPort}`)
    .replaceAll(/:2381\b/g, `:${metricsPort}`);
  const [secret, start, ready, status] = blocks(page, 'sh');
  const [, , , backUp, restore] = blocks(read('docs/run-on-one-host.md'), 'sh');
  const hosts = [new Project(), new Project(), new Project()];
  const first = hosts[0]!;
  const secretPath = join(first.directory, 'peer-secret');
  await first.run(`umask 022\n${secret}`);
  expect(statSync(secretPath).mode & 0o777).toBe(0o600);
  const secretText = readFileSync(secretPath, 'utf8');
  await first.run(secret!);
  expect(readFileSync(secretPath, 'utf8')).toBe(secretText);
  for (const host of hosts) {
    host.save('service.mjs', blocks(page, 'js')[0]!);
    host.save('peer-secret', secretText);
  }
  const startAll = async (): Promise<CommandSession[]> => {
    const replicas = hosts.map((host, i) => host.start(start!.replace('127.0.0.1', `127.0.0.${i + 1}`)));
    await first.until(`${ready}${status}`, '3 of 3 voters running');
    return replicas;
  };

  const replicas = await startAll();
  const rehearsal = `rm -rf restored\n${rehearsalOf(restore!)}`;
  await first.run(`${backUp}${rehearsal}kvctl --data-dir data put hello world`);
  // Both steps can be repeated. A snapshot's name changes once per second.
  await first.until(`${backUp}${rehearsal}`, 'Restored');
  const nextRevision = async (): Promise<number> =>
    JSON.parse(await first.run('kvctl --data-dir data put later value -w json')).header.revision;
  const lostRevision = await nextRevision();
  replicas[2]!.signal('SIGTERM');
  expect(await replicas[2]!.ended()).toMatchObject({ end: 0 });

  for (const replica of replicas) await replica.kill();
  for (const { directory } of hosts) rmSync(join(directory, 'data'), { recursive: true });
  renameSync(join(first.directory, 'restored'), join(first.directory, 'data'));
  const restored = await startAll();
  await hosts[2]!.until('kvctl --data-dir data get hello', 'world');
  // Fencing tokens are revisions, so they must pass even those of many lost writes.
  expect(await nextRevision()).toBeGreaterThan(lostRevision + 1_000_000);
  restored[2]!.signal('SIGINT');
  expect(await restored[2]!.ended()).toMatchObject({ end: 0 });
});
