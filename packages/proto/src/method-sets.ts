/** Sets of methods that clients, transports and members must agree on, by path. */
import { exactlyOnceMethods } from './exactly-once.ts';
import type { AnyMethod } from './method-info.ts';
import { methodsByPath, services } from './services.ts';

/** The stream that a process keeps open to the owner of its shared data directory. */
export const attachPath = '/quoratepb.SharedDirectory/Attach';

/** The calls with which such a process makes the owner give up its seat, and waits for other replicas. */
export const leavePaths = {
  leave: '/quoratepb.SharedDirectory/Leave',
  leaveIfSpare: '/quoratepb.SharedDirectory/LeaveIfSpare',
  awaitSafeExit: '/quoratepb.SharedDirectory/AwaitSafeExit',
} as const;

/** The calls with a single request that may wait indefinitely, such as for a lock. */
export const parkedPaths: ReadonlySet<string> = new Set([
  ...pathsOf([...methodsByPath.values()].filter(({ parks }) => parks)),
  attachPath,
  ...Object.values(leavePaths),
]);

/** The writes whose order a handle keeps. They wait only for the member, never for other clients. */
export const orderedWritePaths: ReadonlySet<string> = pathsOf(
  [services.kv, services.lease]
    .flatMap(({ methods }): AnyMethod[] => Object.values(methods))
    .filter(({ effect, requestStream }) => effect !== 'read' && !requestStream)
    .concat(exactlyOnceMethods),
);

function pathsOf(methods: readonly AnyMethod[]): Set<string> {
  return new Set(methods.map(({ path }) => path));
}
