export { type Credentials, OwnMetadata } from './auth/access.ts';
export {
  corruptionMarkerName,
  hasCorruptionMarker,
  isStoreCorruption,
} from './common/corruption-marker.ts';
export { recoveryGuide, withAdvice } from './common/data-faults.ts';
export { commonVersion, etcdVersion, storageVersion } from './common/etcd-versions.ts';
export { bufferGarbageBytes, MemberMemory, type MemoryLimit, memorySizes } from './common/member-memory.ts';
export type { SettingNames } from './common/setting-names.ts';
export { StartError } from './common/start-error.ts';
export {
  type AutoCompaction,
  type DiscoverySettings,
  type FleetSettings,
  type InitialMember,
  type MemberConfig,
  memberDefaults,
  requestTimeoutMs,
} from './config.ts';
export { Leadership } from './consensus/leadership.ts';
export type { FleetHost } from './discovery/fleet-host.ts';
export { standalonePeerUrl } from './discovery/lineage.ts';
export { type FleetMemberContext, FleetReplica, type ReplicaHealth } from './fleet/fleet-replica.ts';
export { fleetKeepalive, peerChannels } from './fleet/peer-channels.ts';
export type { OpenPeerChannel, PeerTarget } from './fleet/peer-target.ts';
export { Member } from './member.ts';
export { computeAddedMemberId, computeClusterId, computeMemberId } from './membership/member-ids.ts';
export { sortedPeerUrls } from './membership/peer-urls.ts';
export { GrpcPeerTransport, type GrpcPeerTransportOptions } from './peers/grpc-peer-transport.ts';
export type { PeerSecretOptions } from './peers/peer-secrets.ts';
export type {
  DiscoveryHandler,
  DiscoveryPeers,
  DiscoveryResponse,
  HashQuery,
  JoinRequest,
  LeaseQuery,
  PeerAddress,
  PeerHandler,
  PeerIdentity,
  PeerInfo,
  PeerTransport,
  RemoteInfo,
  SnapshotChunks,
  SnapshotStream,
} from './peers/peer-transport.ts';
export { PeerRejection, type PeerSender } from './peers/peer-transport.ts';
export { DirectoryOwner, type DirectorySocket } from './replica/directory-owner.ts';
export { Forwarder, rawMethod } from './replica/forwarder.ts';
export { MovableChannel } from './replica/movable-channel.ts';
export type { LeaveMode, Replica, ReplicaStatus } from './replica/replica.ts';
export type { Settings } from './replica/shared-protocol.ts';
export {
  type DirectoryLock,
  type OwnerChannel,
  type SharedDirectory,
  SharedReplica,
} from './replica/shared-replica.ts';
export { resolveSettings, type SettingProblem } from './resolve-settings.ts';
export type { ListThreads, PasswordHasher, PersistentText, Runtime, TokenClaims, TokenSigner } from './runtime.ts';
export type { Relay, RelayedCall } from './services/channel-calls.ts';
export { type GuardedMethods, guardedMethods } from './services/guarded-methods.ts';
export { MemberChannel } from './services/member-channel.ts';
export { memberServices } from './services/services.ts';
export { exportSteps } from './snapshots/backup-stream-rows.ts';
export { BulkCommits } from './snapshots/bulk-commits.ts';
export { type Checksum, encodeSnapshot, SnapshotDecoder, type SnapshotRow } from './snapshots/snapshot-codec.ts';
export { nextStoreName, storeName } from './snapshots/snapshotter.ts';
export { type Booted, initialMemberIds, walDirectory } from './start/bootstrap.ts';
export type { RevisionSample } from './state/past-revisions.ts';
export { StateMachine, type StateMachineOptions } from './state/state-machine.ts';
