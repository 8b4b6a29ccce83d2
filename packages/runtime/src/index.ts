export { nodeClock } from '@quorate/base/node';
export { type GuardedMethods, guardedMethods } from '@quorate/server';
export { borrowDataDir, type DataDirReference, referenceTo } from './borrowed-data-dir.ts';
export { warnOfBuildOutput } from './build-output.ts';
export { chownTree } from './chown.ts';
export { armCrashPoints, CrashPointError } from './crash-points.ts';
export {
  acquireDataDir,
  acquireExistingDataDir,
  type DataDir,
  type OwnerWait,
  ownershipNames,
  unmarkShared,
} from './data-dir.ts';
export { type DefragmentDataDirOptions, defragmentDataDir } from './defragment-data-dir.ts';
export { type DirectorySocket, isSharedDataDir, SocketPath } from './directory-socket.ts';
export { makeDirectory, syncDirectory, syncName } from './durable-directory.ts';
export { corruptionExitCode, die, type ProcessTerminator, writeCorruptionMarker } from './fatal-exit.ts';
export { hasCode, reasonOf } from './file-errors.ts';
export { watchFiles } from './file-watch.ts';
export { type JwtOptions, jwtSigner, signMethods } from './jwt-signer.ts';
export { isInspected, warnOfLoopDelay, warnOfOwnerStall } from './loop-delay-warning.ts';
export { NodeDisk } from './node-disk.ts';
export { nodeRandom } from './node-random.ts';
export { type NodeRuntimeOptions, nodeRuntime } from './node-runtime.ts';
export { ThreadedPasswords } from './passwords.ts';
export { parsePeerAddress, reachableUrls } from './peer-address.ts';
export { type HostLookup, peerFinder } from './peer-lookup.ts';
export { tuneGarbageCollection } from './platform/gc-tuning.ts';
export { killSelf } from './platform/kill-self.ts';
export { notifyServiceManager, type ServiceState } from './platform/service-manager.ts';
export { limitThreadGarbage } from './platform/thread-garbage.ts';
export { memberLimitBytes, processMemory, threadLimitBytesMin, warnOfThreadMemory } from './process-memory.ts';
export { warningLogger } from './process-warnings.ts';
export { PromMeter } from './prometheus.ts';
export { RelocatedDisk } from './relocated-disk.ts';
export { SharedDataDir } from './shared-data-dir.ts';
export { type ParentThread, parentThread } from './thread-port.ts';
export { startWorkerThread, threadsShareDescriptors, type WorkerThread } from './worker-thread.ts';
