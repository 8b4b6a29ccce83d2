/** The parts of the embedded library that the simulator uses. They are not published. */

export type { DirectorySocket } from '@quorate/runtime';
export type { ClusterOptions } from './cluster-options.ts';
export { openOn } from './open.ts';
export type { DurableOptions, OpenOptions } from './options.ts';
export type { Quorate } from './quorate.ts';
export { hostReplica } from './replicas/hosted-replica.ts';
export type {
  ExclusiveStorage,
  MemberEnvironment,
  MemberSetup,
  Platform,
  StartThread,
  Storage,
} from './replicas/platform.ts';
export { type OwnerChannel, type SharedDirectory, SharedReplica } from './replicas/shared-replica.ts';
export type { Batch } from './replicas/thread/frames.ts';
export { standaloneTransport } from './standalone-transport.ts';
