/** Runs the commands in examples/standby verbatim on networked hosts, with stub programs. */
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needs } from '@quorate/base/testing';
import { afterEach, describe, expect, test } from 'vitest';
import { commandPath } from '../../support/cli/command-path.ts';
import { NetworkHosts, needsNetworkHosts } from '../../support/network/network-hosts.ts';
import { kvdProgram, waitFor } from '../../support/servers/kvd-process.ts';

const examples = fileURLToPath(new URL('../../../examples/standby/', import.meta.url));
/** An HTTP server that responds with its hostname. */
const server = `exec '${process.execPath}' -e "require('http').createServer((_, response) => response.end(os.hostname())).listen(80, '::')"`;

/** An example, its hosts, and a cluster that they share. */
class Site {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'quorate-pages-'));
  readonly hosts: NetworkHosts;
  readonly #page: string;
  readonly #path: string;
  #log = '';

  constructor(page: string, names: readonly string[], programs: Readonly<Record<string, string>>) {
    this.#page = readFileSync(join(examples, page), 'utf8');
    this.#path = commandPath(join(this.directory, 'bin'));
    mkdirSync(join(this.directory, 'bin'), { recursive: true });
    for (const [name, script] of Object.entries(programs)) {
      const file = join(this.directory, 'bin', name);
      writeFileSync(file, `#!/bin/sh\n${script}\n`);
      chmodSync(file, 0o755);
    }
    this.hosts = new NetworkHosts([...names, 'client']);
    const urls = this.hosts.switchAddresses.map((address) => `http://${address}:2379`).join();
    const flags = ['--data-dir', join(this.directory, 'data'), '--listen-client-urls', urls];
    this.hosts.spawn('switch', [process.execPath, kvdProgram, ...flags, '--advertise-client-urls', urls]);
  }

  /** Returns the first shell block under a heading. */
  commands(heading: string): string {
    const section = this.#page.split(/^## /m).find((text) => text.startsWith(`${heading}\n`))!;
    return /^```sh\n([\s\S]*?)^```$/m.exec(section)![1]!;
  }

  /** Starts a long-running command on a host. */
  start(host: string, command: string): void {
    const own = join(this.directory, host);
    mkdirSync(own, { recursive: true });
    const child = this.#spawn(host, command, own);
    for (const stream of [child.stdout!, child.stderr!])
      stream.setEncoding('utf8').on('data', (text: string) => {
        this.#log += `${host}: ${text}`;
      });
  }

  /** Returns the output of a command, or undefined if it fails. */
  async run(host: string, command: string): Promise<string | undefined> {
    const child = this.#spawn(host, command);
    let output = '';
    child.stdout!.setEncoding('utf8').on('data', (text: string) => {
      output += text;
    });
    const code = await new Promise((resolve) => child.once('close', resolve));
    return code === 0 ? output : undefined;
  }

  /** Retries a command until it prints the expected output. */
  async shows(host: string, command: string, expected: string): Promise<void> {
    let last: string | undefined;
    try {
      await waitFor(`${command}: ${expected}`, 90_000, async () => {
        last = await this.run(host, command);
        return last === expected ? true : undefined;
      });
    } catch (error) {
      throw new Error(`it printed ${last}\n${this.#log.slice(-6_000)}`, { cause: error });
    }
  }

  close(): void {
    this.hosts.close();
    rmSync(this.directory, { recursive: true, force: true });
  }

  #spawn(host: string, command: string, cwd = this.directory) {
    const store = this.hosts.switchAddresses.map((address) => `${address}:2379`).join();
    const env = {
      ...process.env,
      PATH: this.#path,
      PLACE: this.directory,
      KVCTL_ENDPOINTS: store,
      KVCTL_COMMAND_TIMEOUT: '90s',
    };
    return this.hosts.spawn(host, ['/bin/sh', '-c', command], { env, cwd });
  }
}

const setup = { ...needsNetworkHosts(), ...needs('arping'), ...needs('curl') };
/** Allows for slow process startup under load. */
const timeout = 600_000;

describe('standby examples', { ...setup, timeout }, () => {
  let site: Site;
  afterEach(() => site?.close());

  test('the monitoring server fails over with its virtual IP when a host loses the database', async () => {
    const programs = { 'monitoring-server': server, pg_isready: '! [ -e "$PLACE/lost-by-$(hostname)" ]' };
    site = new Site('monitoring.md', ['a', 'b'], programs);
    const curl = 'curl -s --max-time 1 http://10.0.0.100/';
    site.start('a', site.commands('Start the server'));
    await site.shows('client', curl, 'a');
    site.start('b', site.commands('Start the server'));
    await site.shows('client', 'kvctl standby status >/dev/null && echo well', 'well\n');
    writeFileSync(join(site.directory, 'lost-by-a'), '');
    await site.shows('client', curl, 'b');
  });

  test('the scheduler runs on two of five hosts, each with half of the jobs', async () => {
    const names = ['a', 'b', 'c', 'd', 'e'];
    const begin =
      'echo "$STANDBY_SLOT $STANDBY_MEMBER" >>"$PLACE/begun"; echo done >"$STANDBY_STATE_FILE"; exec sleep 1000000';
    site = new Site('scheduler.md', names, { scheduler: begin });
    await site.shows('client', `${site.commands('Configure two slots').trim()} | head -1`, 'actives=2\n');
    for (const name of names) site.start(name, site.commands('Start the scheduler'));
    const active = 'kvctl standby active scheduler | wc -l';
    await site.shows('client', active, '2\n');
    const begun = (): string[] => readFileSync(join(site.directory, 'begun'), 'utf8').trim().split('\n');
    const [first] = await waitFor('both halves', 60_000, async () => (begun().length === 2 ? begun() : undefined));
    const [slot, machine] = first!.split(' ');
    site.hosts.signalAll(machine!, 'SIGKILL');
    const next = await waitFor('another machine', 60_000, async () => begun()[2]);
    expect(next.split(' ')[0]).toBe(slot);
    const role = (await site.run('client', 'kvctl -w json standby active scheduler'))!;
    const [held] = JSON.parse(role) as readonly { readonly token: number; readonly slot: number }[];
    const own = `STANDBY_KEY=standby/scheduler/active/${held!.slot} STANDBY_TOKEN=${held!.token} STANDBY_MEMBER=x`;
    const job = `export ${own}\n${site.commands('Claim jobs with the fencing token')}`;
    expect(await site.run('client', job)).toMatch(/^SUCCESS\n/);
    expect(await site.run('client', job)).toMatch(/^FAILURE\n/);
  });

  test('the controller services start in order, stay colocated, and move off a drained host', async () => {
    const note = (name: string): string => `echo "${name} $STANDBY_MEMBER" >>"$PLACE/begun"; exec sleep 1000000`;
    const programs = { database: note('database'), api: note('api'), scheduler: note('scheduler'), pg_isready: 'true' };
    site = new Site('controller.md', ['a', 'b', 'c'], programs);
    const [database, api, scheduler] = site.commands('Start the services').trim().split('\n');
    const active = 'for group in database api scheduler; do kvctl standby active $group || exit; done | tr "\\n" " "';
    for (const line of [database, api, scheduler]) site.start('a', `exec ${line}`);
    await site.shows('client', active, 'a a a ');
    // One standby per group is enough, and leaves CPU for other tests.
    site.start('b', `exec ${database}`);
    for (const line of [api, scheduler]) site.start('c', `exec ${line}`);
    await site.shows('client', 'kvctl standby status >&2 && echo well', 'well\n');
    const once = site.commands('Set the constraints').trim().split('\n');
    for (const command of once) expect(await site.run('client', command)).toBeDefined();
    await site.shows('client', active, 'b a a ');
    writeFileSync(join(site.directory, 'begun'), '');
    expect(await site.run('client', site.commands('Drain a host for maintenance'))).toBeDefined();
    await site.shows('client', active, 'b c c ');
    expect(readFileSync(join(site.directory, 'begun'), 'utf8')).toBe('api c\nscheduler c\n');
  });
});
