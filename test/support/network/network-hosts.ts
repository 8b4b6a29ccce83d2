/**
 * Simulates hosts as network namespaces connected by a switch. Addresses can move between hosts,
 * and no traffic leaves the network. Requires root.
 */
import { type ChildProcess, execFileSync, type SpawnOptions, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { type Needs, needs, optional } from '@quorate/base/testing';

/** Returns test options that skip a test unless it can create network namespaces. */
export function needsNetworkHosts(): Needs {
  return { ...optional('network namespaces', mayMakeNamespaces()), ...needs('unshare'), ...needs('ip') };
}

function mayMakeNamespaces(): boolean {
  try {
    execFileSync('unshare', ['--net', '--mount', 'ip', 'link', 'add', 'br0', 'type', 'bridge'], { stdio: 'ignore' });
    return process.getuid?.() === 0;
  } catch {
    return false;
  }
}

export class NetworkHosts {
  /**
   * Addresses of the switch, reachable from all hosts. They let one member stand in for the three
   * in doc examples.
   */
  readonly switchAddresses: readonly string[] = ['10.0.0.11', '10.0.0.12', '10.0.0.13'];
  readonly #names: readonly string[];
  /** An idle process per host, used only to inspect the host's network through /proc. */
  readonly #witnesses = new Map<string, ChildProcess>();

  /** Creates the hosts. Host i, counted from 1, has the addresses 10.0.0.i and fd00::i. */
  constructor(names: readonly string[]) {
    this.#names = ['switch', ...names];
    this.#ip('netns', 'add', this.#space('switch'));
    this.#on('switch', 'link', 'add', 'br0', 'type', 'bridge');
    for (const address of this.switchAddresses) this.#on('switch', 'address', 'add', `${address}/24`, 'dev', 'br0');
    this.#on('switch', 'link', 'set', 'lo', 'up');
    this.#on('switch', 'link', 'set', 'br0', 'up');
    for (const [i, name] of names.entries()) {
      this.#ip('netns', 'add', this.#space(name));
      const port = ['peer', 'name', `port${i}`, 'netns', this.#space('switch')];
      this.#ip('link', 'add', 'eth0', 'netns', this.#space(name), 'type', 'veth', ...port);
      this.#on('switch', 'link', 'set', `port${i}`, 'master', 'br0', 'up');
      this.#on(name, 'address', 'add', `10.0.0.${i + 1}/24`, 'dev', 'eth0');
      this.#on(name, 'address', 'add', `fd00::${i + 1}/64`, 'dev', 'eth0', 'nodad');
      for (const device of ['lo', 'eth0']) this.#on(name, 'link', 'set', device, 'up');
      this.#witnesses.set(name, this.spawn(name, ['sleep', '1000000'], { stdio: 'ignore' }));
    }
  }

  /**
   * Spawns a program on a host, with `name` as its hostname. The returned process is the program
   * itself, not a wrapper.
   */
  spawn(name: string, words: readonly string[], options: SpawnOptions = {}): ChildProcess {
    const named = ['unshare', '--uts', '/bin/sh', '-c', 'hostname "$0" && exec "$@"', name, ...words];
    return spawn('ip', ['netns', 'exec', this.#space(name), ...named], options);
  }

  /** Returns whether the host currently has the address. */
  has(name: string, address: string): boolean {
    return this.#on(name, 'address', 'show', 'to', address) !== '';
  }

  /** Returns the host's current IPv4 addresses without spawning a process. */
  addresses(name: string): ReadonlySet<string> {
    const { pid } = this.#witnesses.get(name)!;
    // Each address is followed by a line with its route type.
    const routes = readFileSync(`/proc/${pid}/net/fib_trie`, 'latin1').matchAll(/\|-- (\S+)\n\s+\/32 host LOCAL/g);
    return new Set(Array.from(routes, (match) => match[1]!));
  }

  /** Connects the host to the network or disconnects it. */
  plug(name: string, isConnected: boolean): void {
    const port = `port${this.#names.indexOf(name) - 1}`;
    this.#on('switch', 'link', 'set', port, isConnected ? 'up' : 'down');
  }

  /**
   * Creates a one-way partition that drops either the traffic to the host or the traffic from it.
   */
  deafen(name: string, who: 'host' | 'others' | 'nobody'): void {
    const port = `port${this.#names.indexOf(name) - 1}`;
    const bridge = (...args: string[]): unknown => execFileSync('bridge', ['-n', this.#space('switch'), ...args]);
    const [reaches, isLearned] = [who === 'host' ? 'off' : 'on', who === 'nobody' ? 'on' : 'off'];
    const flags = ['flood', reaches, 'mcast_flood', reaches, 'bcast_flood', reaches, 'learning', isLearned];
    // A locked port drops frames from addresses that the switch has not learned.
    bridge('link', 'set', 'dev', port, ...flags, 'locked', who === 'others' ? 'on' : 'off');
    // Keep the permanent entries, which include the switch's own address.
    if (who !== 'nobody') bridge('fdb', 'flush', 'dev', 'br0', 'brport', port, 'nopermanent');
  }

  /** Returns the PIDs of all processes on the host. */
  processes(name: string): number[] {
    const pids = this.#ip('netns', 'pids', this.#space(name)).split('\n');
    const witness = this.#witnesses.get(name)?.pid;
    return pids.filter((pid) => pid !== '' && pid !== String(witness)).map(Number);
  }

  /** Signals every process on the host, to simulate a freeze or a power failure. */
  signalAll(name: string, signal: NodeJS.Signals): void {
    for (const pid of this.processes(name)) {
      try {
        process.kill(pid, signal);
      } catch {
        // The process has already exited.
      }
    }
  }

  /**
   * Simulates a reboot: kills every process on the host and removes the addresses that they added.
   */
  reset(name: string): void {
    this.signalAll(name, 'SIGKILL');
    const own = `10.0.0.${this.#names.indexOf(name)}`;
    for (const address of this.addresses(name)) {
      if (!address.startsWith('10.') || address === own) continue;
      try {
        this.#on(name, 'address', 'del', `${address}/32`, 'dev', 'eth0');
      } catch (error) {
        // A killed process may have just removed the address.
        if (this.addresses(name).has(address)) throw error;
      }
    }
  }

  /** Kills all remaining processes and deletes the namespaces. */
  close(): void {
    for (const name of this.#names) {
      this.signalAll(name, 'SIGKILL');
      this.#witnesses.get(name)?.kill('SIGKILL');
      this.#ip('netns', 'del', this.#space(name));
    }
  }

  #space(name: string): string {
    return `quorate-${process.pid}-${name}`;
  }

  #on(name: string, ...args: string[]): string {
    return this.#ip('-n', this.#space(name), ...args);
  }

  #ip(...args: string[]): string {
    return execFileSync('ip', args, { encoding: 'utf8' });
  }
}
