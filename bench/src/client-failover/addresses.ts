/** The addresses through which clients reach the cluster. At first, all of them lead only to the faulty member. */
import dns from 'node:dns';
import { syncBuiltinESMExports } from 'node:module';
import { TcpBalancer } from '@quorate/test/tcp-balancer';

export const addressKinds = ['all members', 'one balancer', 'two balancers', 'one name'] as const;
/** The loopback address at which each member serves the clients of the name. */
export const memberHosts: readonly string[] = ['127.0.0.2', '127.0.0.3', '127.0.0.4'];

export interface Members {
  /** The endpoints of the member that will fail, and of the others. */
  readonly victim: string;
  readonly healthy: readonly string[];
  /** The addresses of the name, starting with the victim's, and the port that they share. */
  readonly hosts: readonly string[];
  readonly namePort: number;
}

const name = 'members.test';
const systemLookup = dns.lookup;

export class Addresses {
  readonly #members: Members;
  /** Each balancer, and the members behind it. No two clients share one, so that their dials are independent. */
  readonly #balancers = new Map<TcpBalancer, readonly string[]>();

  constructor(members: Members) {
    this.#members = members;
    resolveNameTo(members.hosts);
  }

  /** Returns the endpoints of a new client. */
  async endpointsOf(kind: (typeof addressKinds)[number]): Promise<string[]> {
    const { victim, healthy, namePort } = this.#members;
    const all = [victim, ...healthy];
    switch (kind) {
      case 'all members':
        // The proxies keep the client's streams off the healthy members while it starts.
        return [victim, ...(await Promise.all(healthy.map((member) => this.#balance([member]))))];
      case 'one balancer':
        return [await this.#balance(all)];
      case 'two balancers':
        return [await this.#balance(all), await this.#balance(all)];
      case 'one name':
        return [`${name}:${namePort}`];
    }
  }

  /** Lets the clients that list all members connect to the healthy ones too. */
  openHealthyMembers(): void {
    for (const [balancer, targets] of this.#balancers) if (targets.length === 1) balancer.offer(targets);
  }

  /** Sends new connections to all members in turn, starting with the faulty one. */
  offerAll(): void {
    for (const [balancer, targets] of this.#balancers) balancer.offer(targets);
  }

  ejectVictim(): void {
    const { victim } = this.#members;
    for (const [balancer, targets] of this.#balancers) balancer.offer(targets.filter((target) => target !== victim));
  }

  close(): void {
    for (const balancer of this.#balancers.keys()) balancer.close();
  }

  async #balance(targets: readonly string[]): Promise<string> {
    const balancer = await TcpBalancer.to(targets.filter((target) => target === this.#members.victim));
    this.#balancers.set(balancer, targets);
    return balancer.endpoint;
  }
}

/** Replaces both of the resolvers that a client uses, so that no query or connection leaves this host. */
function resolveNameTo(hosts: readonly string[]): void {
  const found = hosts.map((address) => ({ address, family: 4 }));
  const lookup = (host: string, options: dns.LookupOptions, callback: (...result: unknown[]) => void): void => {
    if (host !== name) systemLookup(host, options, callback);
    else process.nextTick(callback, null, ...(options.all === true ? [found] : [hosts[0], 4]));
  };
  Object.assign(dns, { lookup });
  Object.assign(dns.promises.Resolver.prototype, { resolve4: async () => [...hosts], resolve6: async () => [] });
  syncBuiltinESMExports();
  process.env['NO_PROXY'] = name;
}
