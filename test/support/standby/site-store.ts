/**
 * The cluster of a test site: three members of `kvd` or etcd on the switch, each with its own small
 * disk. Members are restarted whenever they exit.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, rmSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { NetworkHosts } from '../network/network-hosts.ts';

/** Mounts a tmpfs at $1 until standard input closes, which also happens if the test dies. */
const mountScript = `trap 'umount -l "$1"' EXIT
mount -t tmpfs -o size=320m store "$1" && echo mounted && cat`;
/** Delay before a restart, as with a service manager. */
const restartMs = 500;

export class SiteStore {
  /** Client endpoints. */
  readonly endpoints: readonly string[];
  readonly #hosts: NetworkHosts;
  readonly #words: readonly string[];
  readonly #disks: readonly string[];
  readonly #mounts: ChildProcess[] = [];
  readonly #members: ChildProcess[] = [];
  #isOpen = true;

  /** `words` is the server command, without flags. */
  constructor(hosts: NetworkHosts, words: readonly string[], directory: string) {
    this.#hosts = hosts;
    this.#words = words;
    this.endpoints = hosts.switchAddresses.map((address) => `${address}:2379`);
    this.#disks = hosts.switchAddresses.map((_, i) => join(directory, `store-${i}`));
  }

  async start(): Promise<void> {
    for (const [i, disk] of this.#disks.entries()) {
      mkdirSync(disk);
      const mount = spawn('/bin/sh', ['-c', mountScript, 'sh', disk], { stdio: ['pipe', 'pipe', 'ignore'] });
      this.#mounts.push(mount);
      await once(mount.stdout, 'data');
      this.#run(i);
    }
  }

  signal(member: number, signal: NodeJS.Signals): void {
    this.#members[member]!.kill(signal);
  }

  /** Fills a member's disk, and resolves once it is full. */
  async fill(member: number): Promise<void> {
    const megabyte = Buffer.alloc(2 ** 20);
    for (;;) {
      try {
        await appendFile(join(this.#disks[member]!, 'filler'), megabyte);
      } catch {
        return;
      }
    }
  }

  empty(member: number): void {
    rmSync(join(this.#disks[member]!, 'filler'), { force: true });
  }

  async close(): Promise<void> {
    this.#isOpen = false;
    for (const member of this.#members) member.kill('SIGKILL');
    for (const mount of this.#mounts) {
      const unmounted = once(mount, 'exit');
      mount.stdin!.end();
      await unmounted;
    }
  }

  #run(i: number): void {
    const [address, all] = [this.#hosts.switchAddresses[i]!, this.#hosts.switchAddresses];
    const [client, peer] = [`http://${address}:2379`, `http://${address}:2380`];
    const member = this.#hosts.spawn(
      'switch',
      [
        ...this.#words,
        ...['--name', `s${i}`, '--data-dir', join(this.#disks[i]!, 'data')],
        ...['--listen-client-urls', client, '--advertise-client-urls', client],
        ...['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer],
        ...['--initial-cluster', all.map((one, j) => `s${j}=http://${one}:2380`).join()],
      ],
      { stdio: 'ignore' },
    );
    this.#members[i] = member;
    member.once('exit', () => setTimeout(() => this.#isOpen && this.#run(i), restartMs));
  }
}
