/**
 * `kvctl standby run --virtual-ip` on networked hosts. Clients reach the active member at one
 * address, and no other host keeps that address, however its processes fail.
 */
import type { ChildProcess } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { NetworkHosts, needsNetworkHosts } from '../../support/network/network-hosts.ts';
import { kvctlProgram, kvdProgram, waitFor } from '../../support/servers/kvd-process.ts';

const addresses = ['10.0.0.100', 'fd00::100'];
const server = `require('http').createServer((_, response) => response.end(process.env.STANDBY_MEMBER)).listen(80, '::')`;
/** Polls both addresses with a warm neighbor cache, and prints which host responds. */
const client = `const ask = async (host) => {
  for (;;) {
    const signal = AbortSignal.timeout(200);
    const name = await fetch('http://' + host + '/', { signal, headers: { connection: 'close' } }).then((one) => one.text()).catch(() => '-');
    console.log(performance.timeOrigin + performance.now(), host, name);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
};
ask('10.0.0.100');
ask('[fd00::100]');`;

const setup = { ...needsNetworkHosts(), ...needs('arping') };
describe('a virtual IP', { ...setup, timeout: 600_000 }, () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-address-'));
  let hosts: NetworkHosts;
  let responses = '';
  const logs: Record<string, string> = { a: '', b: '' };

  beforeAll(async () => {
    hosts = new NetworkHosts(['a', 'b', 'client']);
    const url = `http://${hosts.switchAddresses[0]}:2379`;
    const kvd = ['--data-dir', directory, '--listen-client-urls', url, '--advertise-client-urls', url];
    hosts.spawn('switch', [process.execPath, kvdProgram, ...kvd], { stdio: 'ignore' });
    await kvctl('set', 'web', 'failoverDelay=2');
    start('a');
    await isAt('a');
    start('b');
    hosts.spawn('client', [process.execPath, '-e', client]).stdout!.on('data', (text: Buffer) => {
      responses += String(text);
    });
    await isServedBy('a', 0);
  });
  afterAll(() => {
    hosts?.close();
    rmSync(directory, { recursive: true, force: true });
  });

  function output(child: ChildProcess, take: (text: string) => void): void {
    for (const stream of [child.stdout!, child.stderr!]) stream.setEncoding('utf8').on('data', take);
  }

  /**
   * Retries `kvctl standby` on the switch until it succeeds, because kvd may still be starting.
   */
  async function kvctl(...words: string[]): Promise<void> {
    await waitFor(`kvctl standby ${words.join(' ')}`, 60_000, async () => {
      const line = [kvctlProgram, '--endpoints', `${hosts.switchAddresses[0]}:2379`, 'standby', ...words];
      const child = hosts.spawn('switch', [process.execPath, ...line], { stdio: 'ignore' });
      return (await new Promise((resolve) => child.once('exit', resolve))) === 0 ? true : undefined;
    });
  }

  function start(name: string): void {
    const store = ['--endpoints', `${hosts.switchAddresses[0]}:2379`];
    const own = ['--name', name, ...addresses.flatMap((address) => ['--virtual-ip', address])];
    const line = [kvctlProgram, ...store, 'standby', 'run', 'web', ...own, '--', process.execPath, '-e', server];
    output(hosts.spawn(name, [process.execPath, ...line]), (text) => {
      logs[name] += text;
    });
  }

  /** Waits until only this host has the addresses. */
  function isAt(name: string): Promise<true> {
    return waitFor(`the addresses are at ${name} alone; ${JSON.stringify(logs)}`, 60_000, async () => {
      const owners = addresses.flatMap((address) => ['a', 'b'].filter((host) => hosts.has(host, address)));
      return owners.join() === `${name},${name}` ? true : undefined;
    });
  }

  /** Returns the milliseconds until `name` responds at both addresses. */
  async function isServedBy(name: string, sinceMs: number): Promise<number> {
    return waitFor(`responses from ${name}`, 60_000, async () => {
      const found = responses.split('\n').map((line) => line.split(' ') as [string, string, string]);
      const first = ['10.0.0.100', '[fd00::100]'].map((host) =>
        found.find(([at, to, who]) => Number(at) > sinceMs && to === host && who === name),
      );
      return first.includes(undefined) ? undefined : Math.max(...first.map((one) => Number(one![0]))) - sinceMs;
    });
  }

  test('moves on a switchover, and clients follow within two seconds', async () => {
    await kvctl('switch', 'web', 'b');
    const movedMs = performance.timeOrigin + performance.now();
    await isAt('b');
    expect(await isServedBy('b', movedMs)).toBeLessThan(2_000);
  });

  test('is removed when the runner and the guard are killed', async () => {
    const [runner, guard] = hosts.processes('b');
    for (const pid of [runner!, guard!]) process.kill(pid, 'SIGKILL');
    await isAt('a');
    await isServedBy('a', performance.timeOrigin + performance.now());
    start('b');
  });

  test('is removed as soon as a paused host resumes', async () => {
    await kvctl('switch', 'web', 'b');
    await isAt('b');
    hosts.signalAll('b', 'SIGSTOP');
    await waitFor('the address at the next machine', 60_000, async () => hosts.has('a', addresses[1]!) || undefined);
    hosts.signalAll('b', 'SIGCONT');
    await isAt('a');
  });

  test('is removed at the next startup after all processes were killed, even without a network', async () => {
    hosts.plug('a', false);
    hosts.signalAll('a', 'SIGKILL');
    await waitFor('the address at the next machine', 60_000, async () => hosts.has('b', addresses[1]!) || undefined);
    expect(hosts.has('a', addresses[0]!)).toBe(true);
    start('a');
    await isAt('b');
    hosts.plug('a', true);
  });
});
