/** Makes a simulated cluster misbehave, to show that the simulator's checks can fail. */
import type { MethodInfo } from '@quorate/proto';
import type { Member } from '@quorate/server';
import { runSeed, SeedFailure, type SimCluster, type SimMember } from '@quorate/sim';

export type Tamper = (cluster: SimCluster) => void;

type Result<Response> = { response?: Response | undefined; error?: string | undefined };

/** A violation, the tampering that causes it, and the cluster size if one member is not enough. */
export type Case = readonly [expected: RegExp, tamper: Tamper, size?: number];

/** Skips a seed that draws another cluster size. */
class OtherSize extends Error {}

/** Several, because not every seed reaches every check. Most cases fail in their first. */
const runsMax = 40;

/**
 * Runs seeds without faults, and with one workload or none, until one reports the expected
 * violation. Returns the last violation, if any.
 */
export async function violationOf([expected, tamper, size = 1]: Case, workload?: string): Promise<string | undefined> {
  const onCluster = (cluster: SimCluster): void => {
    if (cluster.members.length !== size) throw new OtherSize();
    cluster.recoveryLimitMs = 20_000;
    tamper(cluster);
  };
  const only = workload === undefined ? [] : [workload];
  let violation: string | undefined;
  for (let seed = 1, runs = 0; runs < runsMax && seed < 100 * runsMax && !expected.test(violation ?? ''); seed++) {
    const error = await runSeed({ seed, workload: workload ?? 'kv', only, onCluster }).catch((thrown) => thrown);
    if (error instanceof OtherSize) continue;
    if (error instanceof SeedFailure) violation = error.violation;
    else if (error instanceof Error) throw error;
    runs++;
  }
  return violation;
}

/** Lets `change` modify or replace the result of each request to `method`. */
export function results<Request, Response>(
  method: MethodInfo<Request, Response, boolean, boolean>,
  change: (result: Result<Response>, request: Partial<Request>, cluster: SimCluster) => unknown,
): Tamper {
  return (cluster) => {
    const { requests } = cluster;
    const send = requests.send.bind(requests);
    requests.send = async (host, called, request, metadata) => {
      const result = { ...(await send(host, called, request, metadata)) };
      if (called.path === method.path) change(result as never, request as never, cluster);
      return result;
    };
  };
}

/** Lets `change` modify each successful response of `method`. */
export function responses<Request, Response>(
  method: MethodInfo<Request, Response, boolean, boolean>,
  change: (response: Response, request: Partial<Request>, cluster: SimCluster) => unknown,
): Tamper {
  return results(method, ({ response }, request, cluster) => response && change(response, request, cluster));
}

/** Makes every request to `method` report `error`, after it has taken effect. */
export function errors<Request, Response>(
  method: MethodInfo<Request, Response, boolean, boolean>,
  error: string,
): Tamper {
  return results(method, (result) => Object.assign(result, { response: undefined, error }));
}

/** Rejects every call of one method without sending it. */
export function unsent(path: string): Tamper {
  return ({ requests }) => {
    const send = requests.send.bind(requests);
    requests.send = (host, method, ...rest) =>
      method.path === path ? Promise.resolve({ error: 'down' }) : send(host, method, ...rest);
  };
}

/** Calls `change` once for each member, soon after it has started. */
export function members(change: (member: Member, host: SimMember, cluster: SimCluster) => void): Tamper {
  return (cluster) => {
    const changed = new WeakSet<Member>();
    const poll = (): void => {
      for (const host of cluster.members) {
        if (host.serving === undefined || changed.has(host.serving)) continue;
        changed.add(host.serving);
        change(host.serving, host, cluster);
      }
      cluster.scheduler.after(20, poll);
    };
    poll();
  };
}

/** Calls `action` right after each matching line of the timeline. */
export function at(line: RegExp, action: Tamper): Tamper {
  return (cluster) => {
    const addFault = cluster.trace.addFault.bind(cluster.trace);
    cluster.trace.addFault = (text) => {
      addFault(text);
      if (text !== undefined && line.test(text)) action(cluster);
    };
  };
}

/** Overrides a property, even if it is read-only or a getter. */
export function override<T extends object, Key extends keyof T>(object: T, key: Key, value: T[Key]): void {
  Object.defineProperty(object, key, { value, configurable: true });
}
