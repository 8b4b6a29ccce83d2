/**
 * Runs the scripts of the virtual IP step against the kernel, each test in a private network
 * namespace.
 */
import { spawnSync } from 'node:child_process';
import { findProgram, needs, optional } from '@quorate/base/testing';
import { describe, expect, test } from 'vitest';
import type { Argv } from '../guard/protocol.ts';
import { addressStep, type Interfaces } from './address-step.ts';

const unshare = ['--net', '--mount', '/bin/sh', '-ec'];
const setup = `ip link add eth0 type veth peer name far0
ip link set eth0 up; ip link set far0 up
echo 0 | tee /proc/sys/net/ipv4/conf/*/promote_secondaries >/dev/null
ip address add 10.0.0.1/24 dev eth0; ip address add fd00::1/64 dev eth0 nodad
source_for() { ip -o route get "$1" | grep -o 'src [^ ]*'; }
addresses() { ip -o address show dev eth0 scope global -tentative | awk '{ print $4 }' | sort | xargs; }`;
const isSupported = findProgram('ip') !== undefined && spawnSync('unshare', [...unshare, setup]).status === 0;
const interfaces: Interfaces = { eth0: [{ cidr: '10.0.0.1/24', internal: false }] };

/** Runs `script` with the shell functions `start`, `monitor` and `undo`. `arping` is stubbed. */
function run(address: string, script: string): { readonly lines: string[]; readonly stderr: string } {
  const { command, monitor, undo } = addressStep(`${address} dev eth0`, interfaces);
  const define = (name: string, [shell, flag, body, ...args]: Argv): string => {
    const words = [shell, flag!, `arping() { :; }\n${body}`, ...args];
    return `${name}() { ${words.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(' ')}; }`;
  };
  const all = [setup, define('start', command), define('monitor', monitor!.command), define('undo', undo!), script];
  const { status, stdout, stderr } = spawnSync('unshare', [...unshare, all.join('\n')], { encoding: 'utf8' });
  expect(status, stderr).toBe(0);
  return { lines: stdout.trimEnd().split('\n'), stderr };
}

describe('a virtual IP', { ...optional('network namespaces', isSupported), ...needs('ip'), timeout: 60_000 }, () => {
  test.each([
    ['fd00::100/64', 'fd00::2', 'fd00::1'],
    ['fd00::100', 'fd00::101', 'fd00::1'],
    ['10.0.0.100/24', '10.0.0.2', '10.0.0.1'],
    ['10.0.0.100/25', '10.0.0.2', '10.0.0.1'],
  ])('%s does not become the source address', (address, peer, source) => {
    expect(run(address, `start; monitor; source_for ${peer}`)).toEqual({ lines: [`src ${source}`], stderr: '' });
  });

  test('is restored after its interface goes down and up', () => {
    const { lines, stderr } = run('fd00::100', 'start; ip link set eth0 down; ip link set eth0 up; monitor; addresses');
    expect(lines).toEqual(['10.0.0.1/24 fd00::100/128']);
    expect(stderr).toContain('address fd00::100 is missing from eth0; restoring it');
  });

  test("does not displace the host's own address when it is restored first", () => {
    const script = `start; addresses; ip address flush dev eth0; monitor; ip address add 10.0.0.1/24 dev eth0
      addresses; source_for 10.0.0.2; undo; addresses`;
    expect(run('10.0.0.100/24', script).lines.map((line) => line.split(' ').sort())).toEqual([
      ['10.0.0.1/24', '10.0.0.100/24', 'fd00::1/64'],
      ['10.0.0.1/24', '10.0.0.100/32'],
      ['10.0.0.1', 'src'],
      ['10.0.0.1/24'],
    ]);
  });

  test('is restored with its subnet when the removal of another virtual IP takes it along', () => {
    const script = `ip address add 10.9.0.100/24 dev eth0; start; ip address del 10.9.0.100/24 dev eth0
      monitor; addresses`;
    expect(run('10.9.0.101/24', script).lines).toEqual(['10.0.0.1/24 10.9.0.101/24 fd00::1/64']);
  });

  test.each(['set eth0 down', 'set far0 down', 'del eth0'])('fails its monitor after ip link %s', (change) => {
    expect(run('10.0.0.100', `start; ip link ${change}; monitor || echo failed`).lines).toEqual(['failed']);
  });

  test('is usable despite a duplicate when /proc/sys is read-only, and warns that it was not announced', () => {
    const script = `ip address add fd00::100/128 dev far0 nodad
      mount --bind /proc/sys /proc/sys; mount -o remount,bind,ro /proc/sys; start; addresses`;
    const { lines, stderr } = run('fd00::100', script);
    expect(lines[0]).toContain('fd00::100/128');
    expect(stderr).toContain('address fd00::100 could not be announced');
  });
});
