/** Maps every gRPC method that a member serves to its handler and access check. */

import {
  AlarmRequestAlarmAction,
  HealthCheckResponse,
  HealthCheckResponseServingStatus,
  HealthListResponse,
  KvError,
  methodsByPath,
  type ServiceInfo,
  services,
} from '@quorate/proto';
import { type HandlersOf, type Reply, type ServerCall, type ServiceMethod, serviceHandlers } from '@quorate/rpc';
import type { AuditLog } from '../audit/audit-log.ts';
import type { Access } from '../auth/access.ts';
import type { LeaseServer } from '../leases/lease-server.ts';
import type { ClusterServer } from '../membership/cluster-server.ts';
import type { DowngradeServer } from '../membership/downgrade-server.ts';
import type { WatchServer } from '../watches/watch-server.ts';
import type { AuthServer } from './auth-server.ts';
import { waitingForTokens } from './auth-waiting.ts';
import type { ElectionServer } from './election-server.ts';
import type { ErasureServer } from './erasure-server.ts';
import type { KvServer } from './kv-server.ts';
import type { LockServer } from './lock-server.ts';
import type { MaintenanceServer } from './maintenance-server.ts';
import { replyWithRecipe } from './recipe-error.ts';
import type { SessionServer } from './session-server.ts';

/** A member's service implementations. */
export interface MemberServices {
  readonly kv: KvServer;
  readonly leases: LeaseServer;
  readonly watch: WatchServer;
  readonly locks: LockServer;
  readonly elections: ElectionServer;
  readonly cluster: ClusterServer;
  readonly auth: AuthServer;
  readonly maintenance: MaintenanceServer;
  readonly erasures: ErasureServer;
  readonly downgrades: DowngradeServer;
  readonly sessions: SessionServer;
  readonly access: Access;
  readonly audit: AuditLog | undefined;
}

/** Binds handlers to a service. A missing handler is a compile error. */
const handlersOf: <const Service extends ServiceInfo>(
  service: Service,
  handlers: Required<HandlersOf<Service>>,
) => ServiceMethod[] = serviceHandlers;

/** Returns the KV, Lease and Watch methods, on which locks and elections are built. */
export function keyServices(member: Pick<MemberServices, 'kv' | 'leases' | 'watch'>): ServiceMethod[] {
  return [
    ...handlersOf(services.kv, {
      range: (request, call, reply) => member.kv.range(request, reply, call),
      rangeStream: (request, call, stream) => member.kv.rangeStream(request, call, stream),
      put: (request, call, reply) => member.kv.put(request, reply, call),
      deleteRange: (request, call, reply) => member.kv.deleteRange(request, reply, call),
      txn: (request, call, reply) => member.kv.txn(request, reply, call),
      compact: (request, _call, reply) => member.kv.compact(request, reply),
    }),
    ...handlersOf(services.lease, {
      leaseGrant: (request, call, reply) => member.leases.grant(request, reply, call),
      leaseRevoke: (request, call, reply) => member.leases.revoke(request, reply, call),
      leaseKeepAlive: (requests, call, stream) => member.leases.keepAlive(requests, call, stream),
      leaseTimeToLive: (request, call, reply) => respond(reply, () => member.leases.timeToLive(request, call)),
      leaseLeases: (_request, call, reply) => respond(reply, async () => member.leases.leases(call)),
    }),
    ...handlersOf(services.watch, { watch: member.watch.watch }),
  ];
}

/** Returns all methods that `member` serves, wrapped with authentication and audit logging. */
export function memberServices(member: MemberServices): ServiceMethod[] {
  const methods = [
    ...keyServices(member),
    ...clusterMethods(member),
    ...maintenanceMethods(member),
    ...recipeMethods(member),
    ...authMethods(member.auth),
  ];
  const admitted = methods.map((method) => admitting(method, member.access));
  const served = waitingForTokens(admitted, (call) => member.access.pending(call));
  return [...(member.audit?.around(served) ?? served), ...healthMethods()];
}

/**
 * Wraps `method` in the access check that proto/methods.json specifies. Checks that depend on the
 * request are left to the handler.
 */
function admitting(method: ServiceMethod, access: Access): ServiceMethod {
  const required = methodsByPath.get(method.path)?.access;
  const action = required === 'root' ? 'administer' : required === 'users' ? 'anything' : undefined;
  if (action === undefined || (method.kind !== 'unary' && method.kind !== 'serverStream')) return method;
  const handler = method.handler as (request: never, call: ServerCall, out: Pick<Reply<unknown>, 'fail'>) => void;
  const admitted: typeof handler = (request, call, out) =>
    access.admit(call, action, undefined, out, () => handler(request, call, out));
  return { ...method, handler: admitted } as ServiceMethod;
}

function clusterMethods({ cluster }: MemberServices): ServiceMethod[] {
  return handlersOf(services.cluster, {
    memberList: (request, _call, reply) => cluster.memberList(request, reply),
    fleetStatus: (_request, _call, reply) => respond(reply, () => cluster.fleetStatus()),
    memberAdd: (request, _call, reply) => respond(reply, () => cluster.memberAdd(request)),
    memberRemove: (request, _call, reply) => respond(reply, () => cluster.memberRemove(request)),
    memberUpdate: (request, _call, reply) => respond(reply, () => cluster.memberUpdate(request)),
    memberPromote: (request, _call, reply) => respond(reply, () => cluster.memberPromote(request)),
  });
}

function maintenanceMethods({ maintenance, erasures, downgrades, access }: MemberServices): ServiceMethod[] {
  return handlersOf(services.maintenance, {
    status: (_request, _call, reply) => reply.ok(maintenance.status()),
    alarm: (request, call, reply) => {
      const action = request.action === AlarmRequestAlarmAction.GET ? 'anything' : 'administer';
      access.admit(call, action, undefined, reply, () => maintenance.alarm(request, reply));
    },
    moveLeader: (request, _call, reply) => respond(reply, () => maintenance.moveLeader(request)),
    downgrade: (request, _call, reply) => respond(reply, () => downgrades.downgrade(request)),
    defragment: (_request, _call, reply) => respond(reply, () => maintenance.defragment()),
    eraseHistory: (_request, call, stream) => erasures.eraseHistory(call, stream),
    hash: (_request, call, reply) => respond(reply, () => maintenance.hash(call)),
    snapshot: (request, call, stream) => void maintenance.snapshot(request, call, stream),
    hashKV: (request, call, reply) => respond(reply, () => maintenance.hashKv(request.revision, call)),
  });
}

function recipeMethods({ locks, elections }: MemberServices): ServiceMethod[] {
  return [
    ...handlersOf(services.lock, {
      lock: (request, call, reply) => replyWithRecipe(reply, locks.lock(request, call)),
      unlock: (request, call, reply) => replyWithRecipe(reply, locks.unlock(request, call)),
    }),
    ...handlersOf(services.election, {
      campaign: (request, call, reply) => replyWithRecipe(reply, elections.campaign(request, call)),
      proclaim: (request, call, reply) => replyWithRecipe(reply, elections.proclaim(request, call)),
      leader: (request, call, reply) => replyWithRecipe(reply, elections.leader(request, call)),
      observe: (request, call, stream) => elections.observe(request, call, stream),
      resign: (request, call, reply) => replyWithRecipe(reply, elections.resign(request, call)),
    }),
  ];
}

/** The gRPC Health service. As in etcd, the only known service name is "", the whole server. */
function healthMethods(): ServiceMethod[] {
  const { SERVING, SERVICE_UNKNOWN } = HealthCheckResponseServingStatus;
  return handlersOf(services.health, {
    check: (request, _call, reply) => {
      if (request.service === '') reply.ok(HealthCheckResponse.create({ status: SERVING }));
      else reply.fail(new KvError('unknownHealthService'));
    },
    list: (_request, _call, reply) => {
      const value = HealthCheckResponse.create({ status: SERVING });
      reply.ok(HealthListResponse.create({ statuses: [{ key: '', value }] }));
    },
    // The stream stays open, but the status never changes while the process is running.
    watch: (request, _call, stream) => {
      stream.send(HealthCheckResponse.create({ status: request.service === '' ? SERVING : SERVICE_UNKNOWN }));
    },
  });
}

function respond<Res>(reply: Reply<Res>, make: () => Promise<Res>): void {
  Promise.resolve()
    .then(make)
    .then(
      (response) => reply.ok(response),
      (error: unknown) => reply.fail(error),
    );
}

function authMethods(auth: AuthServer): ServiceMethod[] {
  return serviceHandlers(services.auth, {
    authEnable: (request, call, reply) => auth.change('authEnable', request, call, reply),
    authDisable: (request, call, reply) => auth.change('authDisable', request, call, reply),
    authStatus: (_request, call, reply) => auth.status(call, reply),
    authenticate: (request, _call, reply) => auth.authenticate(request, reply),
    userAdd: (request, call, reply) => auth.addUser(request, call, reply),
    userGet: (request, call, reply) => auth.userGet(request.name, call, reply),
    userList: (_request, call, reply) => auth.userList(call, reply),
    userDelete: (request, call, reply) => auth.change('authUserDelete', request, call, reply),
    userChangePassword: (request, call, reply) => auth.changePassword(request, call, reply),
    userGrantRole: (request, call, reply) => auth.change('authUserGrantRole', request, call, reply),
    userRevokeRole: (request, call, reply) => auth.change('authUserRevokeRole', request, call, reply),
    roleAdd: (request, call, reply) => auth.change('authRoleAdd', request, call, reply),
    roleGet: (request, call, reply) => auth.roleGet(request.role, call, reply),
    roleList: (_request, call, reply) => auth.roleList(call, reply),
    roleDelete: (request, call, reply) => auth.change('authRoleDelete', request, call, reply),
    roleGrantPermission: (request, call, reply) => auth.change('authRoleGrantPermission', request, call, reply),
    roleRevokePermission: (request, call, reply) => auth.change('authRoleRevokePermission', request, call, reply),
  } satisfies Required<HandlersOf<typeof services.auth>>);
}
