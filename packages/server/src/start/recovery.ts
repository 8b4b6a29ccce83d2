/**
 * The one place that chooses the recovery procedure for a corrupt or missing store or WAL. The table
 * in docs/recovery.md has the same cases, and a section for each procedure.
 */
import { readConsistentIndex } from '@quorate/apply';
import { buckets } from '@quorate/backend';
import { CorruptionError, nextTurn } from '@quorate/base';
import { verifyChecksum } from '@quorate/mvcc';
import type { ConfState } from '@quorate/proto';
import { verifyWal } from '@quorate/wal';
import { hasCorruptionMarker, isStoreCorruption } from '../common/corruption-marker.ts';
import { dataFaultOf, recoveryGuide, StaleDataError, withAdvice } from '../common/data-faults.ts';
import type { MemberConfig } from '../config.ts';
import type { Runtime } from '../runtime.ts';
import { storeName } from '../snapshots/snapshotter.ts';
import { walDirectory } from './bootstrap.ts';
import { ignoreCorruption, isOnlyMember, storedIndexOf } from './evidence.ts';

/** The heading of a procedure in the manual. */
export type Procedure =
  | 'Replay the WAL'
  | 'Copy the store from a peer'
  | 'Restore the store'
  | 'Replace the member'
  | 'Restore a backup';

/** A case of the table. At least one of the store and the WAL is corrupt or missing. */
export interface Diagnosis {
  readonly store: 'intact' | 'corrupt or missing';
  /** A complete WAL starts at the first entry. */
  readonly wal: 'complete' | 'compacted' | 'corrupt or missing';
  /** Whether the store has shown that the WAL has not lost its end. */
  readonly isWalVerified: boolean;
  /** Whether the cluster has one member, counting learners. Undefined if neither file says, since settings may be outdated. */
  readonly isStandalone: boolean | undefined;
}

/** A column of the table. */
export type MemberKind = 'a standalone member' | 'a kvd member of a cluster' | 'an embedded member of a cluster';

const unverifiedAdvice =
  '. The store cannot show whether the WAL has lost its end, so in a cluster, first wait until the other members have a leader';

const soleVoterAdvice = 'The only voter of a cluster cannot be replaced, so it follows the first procedure';

const oldWalAdvice = 'After a restore, check that --wal-dir has the restored WAL, and not an older one. Otherwise ';

/** Rows verified per event loop iteration, since an embedded member shares the loop. */
const rowsPerTurn = 100;

export function chooseProcedure({ store, wal, isWalVerified }: Diagnosis, member: MemberKind): Procedure {
  // With fewer entries than it has acknowledged, a voter could elect a leader that lacks committed ones.
  if (wal === 'complete' && (isWalVerified || member === 'a standalone member')) return 'Replay the WAL';
  if (member === 'a standalone member') return store === 'intact' ? 'Restore the store' : 'Restore a backup';
  // A member without its WAL has forgotten its votes, so its ID must not be used again.
  const keepsId = wal !== 'corrupt or missing' && member === 'a kvd member of a cluster';
  return keepsId ? 'Copy the store from a peer' : 'Replace the member';
}

/** Adds the procedure to a startup error about corrupt or missing files. Returns any other error as it is. */
export async function withProcedure(error: unknown, config: MemberConfig, runtime: Runtime): Promise<unknown> {
  const fault = dataFaultOf(error);
  if (fault?.kind !== 'unusable') return error;
  const diagnosis = await diagnose(fault.error, runtime);
  const { store, wal, isWalVerified, isStandalone } = diagnosis;
  const inCluster = config.embedded === undefined ? 'a kvd member of a cluster' : 'an embedded member of a cluster';
  const kinds: MemberKind[] = isStandalone === false ? [] : ['a standalone member'];
  if (isStandalone !== true) kinds.push(inCluster);
  const procedures = kinds.map((kind) => `For ${kind}, the procedure is "${chooseProcedure(diagnosis, kind)}"`);
  if (store === 'intact' && isStandalone === undefined) procedures.push(soleVoterAdvice);
  const doubt = wal === 'corrupt or missing' || isWalVerified ? '' : unverifiedAdvice;
  const advice = `the store is ${store}, and the WAL is ${wal}${doubt}. ${procedures.join('. ')}: ${recoveryGuide}`;
  // A restore raises the store's index past the end of any older WAL.
  const mayBeOldWal = store === 'intact' && config.embedded === undefined;
  if (fault.error instanceof CorruptionError)
    return withAdvice(fault.error, mayBeOldWal ? oldWalAdvice + advice : advice);
  return new StaleDataError(`${fault.error.message}. Otherwise ${advice}`, fault.kind);
}

/** Checks the file that `error` is not about, without modifying it. No member may have the files open. */
export async function diagnose(error: Error, runtime: Runtime): Promise<Diagnosis> {
  const { disk, logger } = runtime;
  const bad = 'corrupt or missing';
  const unknown = { store: bad, wal: bad, isWalVerified: false, isStandalone: undefined } as const;
  if (!isStoreCorruption(error)) {
    const members = await verifyStore(runtime).catch(ignoreCorruption);
    if (members === undefined) return unknown;
    const { voters, learners } = members;
    // Only the WAL says whether this member is the sole voter or one of its learners.
    const isUnknown = voters.length === 0 || (voters.length === 1 && learners.length > 0);
    return { ...unknown, store: 'intact', isStandalone: isUnknown ? undefined : voters.length === 1 };
  }
  const storedIndex = await storedIndexOf(runtime);
  const bounds = { committedAtLeast: storedIndex ?? 0 };
  const log = await verifyWal({ disk, directory: walDirectory, logger }, bounds).catch(ignoreCorruption);
  if (log === undefined) return unknown;
  const wal = log.snapshot === undefined ? 'complete' : 'compacted';
  const isWalVerified = storedIndex !== undefined;
  // The lost end of a log may have added members.
  return { store: bad, wal, isWalVerified, isStandalone: isOnlyMember(log) && (isWalVerified || undefined) };
}

/** Verifies every row. Resolves with the members, or undefined if the store is missing or marked as corrupt. */
async function verifyStore({ backends, checksum, clock, disk }: Runtime): Promise<ConfState | undefined> {
  if (!(await backends.exists(storeName)) || (await hasCorruptionMarker(disk))) return undefined;
  const store = await backends.open(storeName);
  try {
    for (let from = ''; ; await nextTurn(clock)) {
      const rows = store.range(buckets.key, { from, limit: rowsPerTurn });
      for (const row of rows) verifyChecksum(row, checksum);
      if (rows.length < rowsPerTurn) break;
      from = `${rows.at(-1)!.key}\0`;
    }
    return readConsistentIndex(store).confState;
  } finally {
    await store.close();
  }
}
