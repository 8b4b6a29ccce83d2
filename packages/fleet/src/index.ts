export { FleetReplica, type MemberHost, type MemberHostContext } from './fleet-replica.ts';
export { MovableChannel } from './movable-channel.ts';
export { fleetKeepalive, peerChannels } from './peer-channels.ts';
export type { OpenPeerChannel } from './peer-target.ts';
export type { LeaveMode, Replica, ReplicaStatus } from './replica.ts';
