export { type AddressBook, isListedAt, isPlaceholder, placeholderUrls } from './address-book.ts';
export { type AgreementStep, type AgreementView, nextStep } from './agreement.ts';
export type { Automation } from './automation.ts';
export { YieldedError } from './directory-check.ts';
export { assertCanDiscover, Discovery, ownPeerOf, ownUrlsOf, type RunningCluster } from './discover.ts';
export {
  type DiscoveryRecord,
  isNewReplica,
  type KnownReplica,
  markNewReplica,
  readDiscoveryFile,
  readText,
  replaceFile,
  unmarkNewReplica,
  writeDiscoveryFile,
} from './discovery-file.ts';
export {
  type FleetSettings,
  type FormationConfig,
  type FormationSettings,
  standalonePeerUrl,
} from './formation-config.ts';
export { addressOf } from './join-rules.ts';
export type { JoinServerOptions } from './join-server.ts';
export {
  currentMembers,
  descendsFrom,
  isSameCluster,
  type KnownCluster,
  knownMembersOf,
} from './lineage.ts';
export type { PeerLocator } from './peer-locator.ts';
export { type FoundReplica, PeerSearch, type SearchResult } from './peer-search.ts';
export { readSeatFile, recoverSeat, removeSeatFile, type SeatRecord, writeSeatFile } from './seat-file.ts';
export { Startup, startMember } from './startup.ts';
export {
  corruptTuningError,
  readTuningFile,
  recordKvdTuning,
  rememberedNames,
  type TuningRecord,
  updateTuningFile,
} from './tuning-file.ts';
export { WaitingLog } from './waiting-log.ts';
