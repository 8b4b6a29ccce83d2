/**
 * A cluster of three real members with one random fault at a time: a kill, a pause, a partition,
 * both of those together, and, where the host supports it, a disk stall or a power failure. An
 * application that embeds its member can also exit or block its event loop.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { Random } from '@quorate/base';
import { CuttableProxy } from '../network/cuttable-proxy.ts';
import { freePorts } from '../ports.ts';
import { KvdProcess } from '../servers/kvd-process.ts';
import { PoweredMember } from '../storage/powered-member.ts';

export const memberNames: readonly string[] = ['m1', 'm2', 'm3'];
const flags = ['--heartbeat-interval', '100', '--election-timeout', '1000', '--snapshot-count', '500'];
/** Maximum duration of a fault, and of the quiet period between two faults. */
const faultMaxMs = 2_000;
const restMaxMs = 1_000;
/** The power fails at a random write or flush up to this count. */
const requestsMax = 100;

export type Fault = 'kill' | 'pause' | 'suspend' | 'cut' | 'hang' | 'power' | 'exit' | 'block';

export interface FaultInjectedClusterOptions {
  /** Whether the members run on disks that can stall and lose power. */
  readonly hasPower?: boolean;
  /** The members that run with `--local-reads`. */
  readonly localReaders: readonly string[];
  /** A script to run instead of kvd, with the same flags. */
  readonly program?: string;
  /** Further flags for that script. */
  readonly programFlags?: readonly string[];
}

export class FaultInjectedCluster {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'kvd-faults-'));
  readonly #random: Random;
  readonly #members: KvdProcess[] = [];
  /** Proxies in front of the members' peer ports. */
  readonly #cables: CuttableProxy[] = [];
  readonly #hosts = new Map<KvdProcess, PoweredMember>();

  private constructor(random: Random) {
    this.#random = random;
  }

  static async start(random: Random, options: FaultInjectedClusterOptions): Promise<FaultInjectedCluster> {
    const cluster = new FaultInjectedCluster(random);
    try {
      await cluster.#start(options);
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  get endpoints(): string[] {
    return this.#members.map(({ endpoint }) => endpoint);
  }

  /**
   * Injects faults until `isOver`, then waits for all members to be healthy. Returns the count per
   * fault. Each fault waits for `ready`.
   */
  async suffer(
    faults: readonly Fault[],
    isOver: () => boolean,
    ready?: () => Promise<unknown>,
  ): Promise<Partial<Record<Fault, number>>> {
    const counts: Partial<Record<Fault, number>> = {};
    for (let n = this.#random.below(faults.length); !isOver(); n++) {
      const fault = faults[n % faults.length]!;
      await ready?.();
      counts[fault] = (counts[fault] ?? 0) + 1;
      await this.#cause(fault, this.#random.below(memberNames.length));
      await pause(this.#random.below(restMaxMs));
      this.#expectAll();
    }
    await this.healthy();
    return counts;
  }

  async healthy(): Promise<void> {
    await Promise.all(this.#members.map((member) => member.healthy()));
  }

  /** Throws if a member exited without an injected fault. */
  #expectAll(): void {
    const ended = this.#members.find((member) => !member.running);
    if (ended === undefined) return;
    throw new Error(`${ended.options.name} exited with ${ended.endedBy}:\n${ended.log().slice(-4_000)}`);
  }

  /** Kills all members and keeps their files. */
  async kill(): Promise<void> {
    await Promise.all(this.#members.map((member) => member.kill('SIGKILL')));
  }

  async close(): Promise<void> {
    for (const member of this.#members) await (this.#hosts.get(member)?.close() ?? member.kill('SIGKILL'));
    for (const cable of this.#cables) cable.close();
    rmSync(this.directory, { recursive: true });
  }

  async #start({
    hasPower = false,
    localReaders,
    program,
    programFlags = [],
  }: FaultInjectedClusterOptions): Promise<void> {
    const ports = await freePorts(2 * memberNames.length);
    for (const i of memberNames.keys()) this.#cables.push(await CuttableProxy.to(`127.0.0.1:${ports[2 * i + 1]}`));
    const urls = this.#cables.map(({ endpoint }) => `http://${endpoint}`);
    const initialCluster = memberNames.map((name, i) => `${name}=${urls[i]}`).join(',');
    for (const [i, name] of memberNames.entries()) {
      const member = new KvdProcess({
        name,
        directory: join(this.directory, name),
        clientPort: ports[2 * i]!,
        peerPort: ports[2 * i + 1]!,
        initialCluster,
        flags: [
          ...flags,
          ...programFlags,
          '--initial-advertise-peer-urls',
          urls[i]!,
          ...(localReaders.includes(name) ? ['--local-reads'] : []),
        ],
        program,
      });
      this.#members.push(member);
      if (hasPower) this.#hosts.set(member, new PoweredMember(member, this.#random));
    }
    await Promise.all(this.#members.map((member) => this.#hosts.get(member)?.start() ?? member.start()));
    await this.healthy();
  }

  async #cause(fault: Fault, i: number): Promise<void> {
    const member = this.#members[i]!;
    const lasts = (): Promise<void> => pause(this.#random.below(faultMaxMs));
    switch (fault) {
      case 'kill':
      case 'exit':
        await member.kill(fault === 'kill' ? 'SIGKILL' : 'SIGUSR2');
        await lasts();
        member.start();
        return;
      case 'block':
        member.signal('SIGHUP');
        await pause(faultMaxMs);
        return;
      case 'pause':
        member.signal('SIGSTOP');
        await lasts();
        member.signal('SIGCONT');
        return;
      case 'suspend':
        // Unlike after a pause, no backlog of messages tells the member what it has missed.
        member.signal('SIGSTOP');
        this.#cables[i]!.cut();
        await pause(faultMaxMs / 2 + this.#random.below(faultMaxMs));
        member.signal('SIGCONT');
        await pause(this.#random.below(restMaxMs));
        this.#cables[i]!.reconnect();
        return;
      case 'cut': {
        // Blocks inbound connections to either this member or the other two. Outbound connections
        // still work.
        const isAlone = this.#random.below(2) === 0;
        const cables = this.#cables.filter((_, k) => (k === i) === isAlone);
        for (const cable of cables) cable.cut();
        await lasts();
        for (const cable of cables) cable.reconnect();
        return;
      }
      case 'hang': {
        const ms = this.#random.below(faultMaxMs);
        this.#hosts.get(member)!.disk.stall(ms);
        await pause(ms);
        return;
      }
      case 'power': {
        const machine = this.#hosts.get(member)!;
        // The timeout covers an idle member, which does not touch its disk.
        await Promise.race([machine.disk.failAfter(1 + this.#random.below(requestsMax)), pause(faultMaxMs)]);
        const others = [...this.#hosts.values()].filter((other) => other !== machine);
        // Half of the power failures hit all members.
        const dark = this.#random.below(2) === 0 ? others : [];
        await Promise.all([machine, ...dark].map((one) => one.fail()));
        await lasts();
        await Promise.all([machine, ...dark].map((one) => one.start()));
        return;
      }
    }
  }
}
