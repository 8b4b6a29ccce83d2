/**
 * Faults of a member's processes and of its host. Their durations are close to the lease timers.
 */
import { services } from '@quorate/proto';
import { chance, logUniform, pick, pickWeighted } from '../../cluster/random.ts';
import { around } from './layout.ts';
import type { MemberNode } from './member-node.ts';
import type { Host } from './os/host.ts';
import { RunnerNode } from './runner-node.ts';
import type { Site } from './site.ts';

/** Injects a fault and describes it, or returns undefined if it does not apply. */
type Fault = (node: MemberNode, forMs: number) => string | undefined;

export class HostFaults {
  readonly #site: Site;
  readonly #nodes: readonly MemberNode[];
  readonly #faults: readonly (readonly [Fault, weight: number])[];

  constructor(site: Site, nodes: readonly MemberNode[]) {
    this.#site = site;
    this.#nodes = nodes;
    const faults: [Fault, number][] = [
      [(node) => this.#terminate(node), 5],
      [(node) => this.#killMain(node), 5],
      [(node, forMs) => this.#freezeMain(node, forMs), 4],
      [(node, forMs) => this.#cut(node, forMs), 6],
      [(node) => this.#revoke(node), 3],
      [(node) => this.#powerOff(node), 2],
      [(node, forMs) => this.#pauseHost(node, forMs), 1],
      [(node) => this.#jumpClock(node), 1],
      [onRunner((node) => this.#killGuard(node)), 4],
      [onRunner((node, forMs) => this.#freezeGuard(node, forMs)), 3],
      [onRunner((node) => this.#killService(node)), 2],
      [onRunner((node, forMs) => this.#makeStuck(node, forMs)), 4],
    ];
    this.#faults = faults.map(([fault, weight]) => [fault, weight * logUniform(site.random, 1, 3)]);
  }

  inject(node: MemberNode): void {
    const { random, context, hasFaults } = this.#site;
    if (!hasFaults) return;
    const delayMs = Math.min(node.group.stored.settings.failoverDelay, 4) * 1_000;
    // A renewal is due every third of the delay, and the program stops at 75% and 90% of it.
    const forMs = chance(random, 25)
      ? logUniform(random, 10, delayMs)
      : around(random, ...[0.45, 0.75, 1, 1.3, 2].map((share) => share * delayMs));
    const text = pickWeighted(random, this.#faults)(node, Math.round(forMs));
    if (text === undefined) return;
    context.trace.addFault(text);
    context.tally('standby host faults');
  }

  /** Ends all processes of a host. */
  reset(host: Host): void {
    for (const node of this.#on(host)) node.poweringOff();
    host.powerOff();
  }

  #terminate(node: MemberNode): string {
    const { random, context } = this.#site;
    node.terminate();
    if (!chance(random, 30)) return `${node.name} receives SIGTERM`;
    if (node instanceof RunnerNode && node.program !== undefined) node.program.ignoresSigterm = true;
    // A runner ignores a second signal for one second.
    const afterMs = around(random, 1_000);
    context.scheduler.after(afterMs, () => node.isLeaving && node.terminate());
    return `${node.name} receives SIGTERM, and another after ${afterMs} ms`;
  }

  #killMain(node: MemberNode): string {
    node.app.crash();
    return `${node.name} is killed`;
  }

  #freezeMain(node: MemberNode, forMs: number): string {
    node.disturb(forMs);
    node.app.pause(forMs);
    return `${node.name} is frozen for ${forMs} ms`;
  }

  #cut(node: MemberNode, forMs: number): string {
    const { random } = this.#site;
    const direction = pick(random, ['both', 'requests', 'responses'] as const);
    const isHost = chance(random, 30);
    for (const one of isHost ? this.#on(node.host) : [node]) {
      one.disturb(forMs);
      one.app.cut(forMs, undefined, direction);
    }
    return `${isHost ? node.host.name : node.name} loses its link (${direction}) for ${forMs} ms`;
  }

  /** An etcd leader that resumes after a pause can revoke a lease that was renewed. */
  #revoke(node: MemberNode): string | undefined {
    const { random, context } = this.#site;
    const { stored, safety } = node.group;
    const lease = stored.members.get(node.host.name)?.lease;
    const leader = context.cluster.leader();
    if (lease === undefined || leader === undefined) return undefined;
    safety.revoked.add(lease);
    node.disturb(2_000);
    void context.cluster.requests.send(leader, services.lease.methods.leaseRevoke, { id: lease });
    this.#site.reached('a live lease is revoked');
    const text = `the lease of ${node.name} is revoked`;
    return chance(random, 50) ? text : `${text}, and ${this.#cut(node, around(random, 2_000, 3_000))}`;
  }

  #powerOff({ host }: MemberNode): string {
    const hosts = chance(this.#site.random, 20) ? new Set(this.#nodes.map((node) => node.host)) : [host];
    for (const one of hosts) this.reset(one);
    return `the power fails on ${[...hosts].map(({ name }) => name).join(', ')}`;
  }

  #pauseHost({ host }: MemberNode, forMs: number): string {
    for (const node of this.#on(host)) {
      node.disturb(forMs);
      if (node instanceof RunnerNode) node.delayGuards();
    }
    host.pause(forMs);
    return `the host ${host.name} is paused for ${forMs} ms`;
  }

  #jumpClock({ host }: MemberNode): string {
    const byMs = pick(this.#site.random, [-1, 1]) * logUniform(this.#site.random, 1_000, 86_400_000);
    host.clock.wallOffsetMs += byMs;
    return `the wall clock of ${host.name} jumps by ${byMs} ms`;
  }

  #killGuard(node: RunnerNode): string | undefined {
    const { guard, program } = node;
    if (guard?.alive !== true) return undefined;
    const signal = chance(this.#site.random, 85) ? 'SIGKILL' : 'SIGTERM';
    // Only the death of a guard that runs a program has a defined outcome: it counts as a failure.
    if (signal === 'SIGKILL' && program?.wasReady === true && !program.isStopping) program.hasFailed = true;
    else node.disturb(0);
    guard.signal(signal);
    return `the guard of ${node.name} receives ${signal}`;
  }

  #freezeGuard(node: RunnerNode, forMs: number): string | undefined {
    if (node.guard?.alive !== true) return undefined;
    node.disturb(forMs);
    node.delayGuards();
    node.guard.pause(forMs);
    return `the guard of ${node.name} is frozen for ${forMs} ms`;
  }

  /** As systemd does when the main process of a service dies. */
  #killService(node: RunnerNode): string {
    node.poweringOff();
    for (const one of node.processes) one.exit([null, 'SIGKILL']);
    return `all processes of ${node.name} are killed`;
  }

  /** Only a watchdog protects against a program that cannot be killed. */
  #makeStuck(node: RunnerNode, forMs: number): string | undefined {
    const stuckMs = forMs + 2_000;
    if (node.plan.watchdog === undefined || node.program?.makeStuck(stuckMs) !== true) return undefined;
    node.disturb(stuckMs);
    const next = pick(this.#site.random, [
      () => this.#cut(node, stuckMs),
      () => this.#killMain(node),
      () => this.#killGuard(node),
    ]);
    return `the program of ${node.name} cannot be killed for ${stuckMs} ms, and ${next() ?? 'it has no guard'}`;
  }

  #on(host: Host): MemberNode[] {
    return this.#nodes.filter((node) => node.host === host);
  }
}

function onRunner(fault: (node: RunnerNode, forMs: number) => string | undefined): Fault {
  return (node, forMs) => (node instanceof RunnerNode ? fault(node, forMs) : undefined);
}
