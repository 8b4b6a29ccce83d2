/**
 * A TCP load balancer in front of the members. It picks a member for each new connection, and never
 * closes an established one, like HAProxy in `mode tcp` or a Kubernetes Service.
 */
import { noMember, type Random } from '@quorate/base';
import { pick } from '../cluster/random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimMember } from '../cluster/sim-member.ts';

const healthCheckMs = 250;
/** Bounds the bad luck of a client that redials, so that it can be required to make progress in time. */
const repeatsMax = 3;

export class SimBalancer {
  readonly #cluster: SimCluster;
  readonly #random: Random;
  readonly #ejectAfterMs: number;
  /** When each member last passed a health check. */
  readonly #healthyAtMs = new Map<SimMember, number>();
  /** The members of each client's latest connections. */
  readonly #recent = new Map<string, readonly SimMember[]>();

  /** A member gets no new connections once it has been unhealthy for `ejectAfterMs`, which may be infinite. */
  constructor(cluster: SimCluster, random: Random, ejectAfterMs: number) {
    this.#cluster = cluster;
    this.#random = random;
    this.#ejectAfterMs = ejectAfterMs;
    this.#checkHealth();
  }

  /** Returns the name of the member for a new connection of `client`. If all are ejected, it picks among all. */
  route(client: string): string {
    const { members, scheduler } = this.#cluster;
    const admitted = members.filter((one) => scheduler.nowMs - (this.#healthyAtMs.get(one) ?? 0) < this.#ejectAfterMs);
    const offered = admitted.length > 0 ? admitted : members;
    const recent = this.#recent.get(client) ?? [];
    const fair = offered.filter((one) => recent.filter((other) => other === one).length < repeatsMax);
    const member = pick(this.#random, fair.length > 0 ? fair : offered);
    this.#recent.set(client, [...recent, member].slice(-repeatsMax));
    return member.name;
  }

  readonly #checkHealth = (): void => {
    const { members, scheduler } = this.#cluster;
    for (const member of members) if (isHealthy(member)) this.#healthyAtMs.set(member, scheduler.nowMs);
    scheduler.after(healthCheckMs, this.#checkHealth);
  };
}

function isHealthy({ serving, process: simProcess }: SimMember): boolean {
  return serving !== undefined && serving.leadership.leader !== noMember && simProcess?.isPaused === false;
}
