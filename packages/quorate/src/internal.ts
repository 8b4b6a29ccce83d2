/** The parts of the embedded library that the simulator uses. They are not published. */

export type { ClusterOptions } from './cluster-options.ts';
export { hostReplica } from './locked-replica.ts';
export { openOn } from './open.ts';
export type { DurableOptions, OpenOptions } from './options.ts';
export type { ExclusiveStorage, MemberEnvironment, Platform, StartThread, Storage } from './platform.ts';
export type { Quorate } from './quorate.ts';
export { standaloneTransport } from './standalone-transport.ts';
export type { Batch } from './thread/frames.ts';
