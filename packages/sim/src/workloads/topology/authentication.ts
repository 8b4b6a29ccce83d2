/**
 * Enables authentication while client workloads run. Remote clients log in as a user who may access
 * only their keys, and embedded handles must keep their root permissions on every path.
 */
import type { ClientOptions } from '@quorate/client';
import { type MethodInfo, Permission, PermissionType, services } from '@quorate/proto';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { BaseWorkload, launch } from '../base-workload.ts';
import type { WorkloadType } from '../workload.ts';

const auth = services.auth.methods;
const user = 'app';
/** When authentication is known to have been enabled, or infinity until then. */
const enabledMs = new WeakMap<SimCluster, number>();

export const authenticationWorkload: WorkloadType = {
  name: 'client-auth',
  testsClient: true,
  isModifier: true,
  // A snapshot needs root permissions.
  excludes: ['client-backup'],
  start: (context) => launch(Administrator, context),
};

/** Returns the options with which the remote clients of `cluster` log in. */
export function credentialsOf(cluster: SimCluster): Pick<ClientOptions, 'username' | 'password'> {
  return enabledMs.has(cluster) ? { username: user, password: user } : {};
}

/** Checks whether authentication is or will be enabled, but may not have been at `atMs`. */
export function precedesAuthentication(cluster: SimCluster, atMs: number): boolean {
  return atMs < (enabledMs.get(cluster) ?? Number.NEGATIVE_INFINITY);
}

class Administrator extends BaseWorkload {
  async run(): Promise<void> {
    const { cluster, scheduler, random, trace } = this.context;
    enabledMs.set(cluster, Number.POSITIVE_INFINITY);
    const enabled = cluster.sometimes.declare('authentication: is enabled during the faults', 20);
    const perm = Permission.create({
      permType: PermissionType.READWRITE,
      key: Buffer.from('app/'),
      rangeEnd: Buffer.from('app0'),
    });
    await Promise.all([
      this.#change(auth.userAdd, { name: 'root', password: 'root' }),
      this.#change(auth.userAdd, { name: user, password: user }),
      this.#change(auth.roleAdd, { name: user }),
    ]);
    await Promise.all([
      this.#change(auth.userGrantRole, { user: 'root', role: 'root' }),
      this.#change(auth.userGrantRole, { user, role: user }),
      this.#change(auth.roleGrantPermission, { name: user, perm }),
    ]);
    await this.#change(auth.authEnable, {});
    enabledMs.set(cluster, scheduler.nowMs);
    trace.add('authentication is enabled');
    enabled(!this.isHealed);
    // A new role outdates the requests in flight, and a password change revokes the user's tokens.
    for (let i = 0; !this.isHealed; i++) {
      await scheduler.sleep(logUniform(random, 1_000, 6_000));
      if (chance(random, 50)) await this.#change(auth.roleAdd, { name: `unused${i}` });
      else await this.#change(auth.userChangePassword, { name: user, password: user });
    }
  }

  /** Retries a change until it has been made. Never resolves once the faults have ended. */
  async #change<Request>(method: MethodInfo<Request, unknown, false, false>, request: Partial<Request>): Promise<void> {
    const { cluster, scheduler, random } = this.context;
    for (; !this.isHealed; await scheduler.sleep(100)) {
      const member = cluster.leader() ?? pick(random, cluster.members);
      const { error } = await cluster.within(1_000, cluster.requests.send(member, method, request));
      if (error === undefined || error.includes('Already')) return;
    }
    await new Promise(() => {});
  }
}
