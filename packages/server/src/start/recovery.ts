/**
 * The one place that chooses the recovery procedure for a corrupt or missing store or WAL. The table
 * in docs/troubleshooting.md has the same cases, and a section for each procedure.
 */
import { readConsistentIndex } from '@quorate/apply';
import { buckets } from '@quorate/backend';
import { CorruptionError, nextTurn } from '@quorate/base';
import { verifyChecksum } from '@quorate/mvcc';
import { verifyWal } from '@quorate/wal';
import { hasCorruptionMarker, isStoreCorruption } from '../common/corruption-marker.ts';
import { dataFaultOf, recoveryGuide, StaleDataError, withAdvice } from '../common/data-faults.ts';
import type { MemberConfig } from '../config.ts';
import type { Runtime } from '../runtime.ts';
import { storeName } from '../snapshots/snapshotter.ts';
import { walDirectory } from './bootstrap.ts';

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
  readonly member: 'a standalone member' | 'a kvd member of a cluster' | 'an embedded member of a cluster';
}

/** Rows verified per event loop iteration, since an embedded member shares the loop. */
const rowsPerTurn = 100;

export function chooseProcedure({ store, wal, member }: Diagnosis): Procedure {
  if (wal === 'complete') return 'Replay the WAL';
  if (member === 'a standalone member') return store === 'intact' ? 'Restore the store' : 'Restore a backup';
  // A member without its WAL has forgotten its votes, so its ID must not be used again.
  const keepsId = wal === 'compacted' && member === 'a kvd member of a cluster';
  return keepsId ? 'Copy the store from a peer' : 'Replace the member';
}

/** Adds the procedure to a startup error about corrupt or missing files. Returns any other error as it is. */
export async function withProcedure(error: unknown, config: MemberConfig, runtime: Runtime): Promise<unknown> {
  const fault = dataFaultOf(error);
  // A replica of a fleet follows the procedure automatically.
  if ((fault?.kind !== 'corrupt' && fault?.kind !== 'incomplete') || config.discovery?.fleet !== undefined)
    return error;
  const diagnosis = await diagnose(fault.error, config, runtime);
  const advice =
    `the store is ${diagnosis.store}, and the WAL is ${diagnosis.wal}. For ${diagnosis.member}, the procedure is ` +
    `"${chooseProcedure(diagnosis)}": ${recoveryGuide}`;
  if (fault.error instanceof CorruptionError) return withAdvice(fault.error, advice);
  return new StaleDataError(`${fault.error.message}. Otherwise ${advice}`, fault.kind);
}

/** Checks the file that `error` is not about, without modifying it. No member may have the files open. */
export async function diagnose(error: Error, config: MemberConfig, runtime: Runtime): Promise<Diagnosis> {
  if (isStoreCorruption(error)) {
    const wal = await walStateOf(runtime).catch(ignoreCorruption);
    return { store: 'corrupt or missing', wal: wal ?? 'corrupt or missing', member: memberKindOf(config, 0) };
  }
  const voterCount = await verifyStore(runtime).catch(ignoreCorruption);
  const store = voterCount === undefined ? 'corrupt or missing' : 'intact';
  return { store, wal: 'corrupt or missing', member: memberKindOf(config, voterCount ?? 0) };
}

async function walStateOf({ disk, logger }: Runtime): Promise<Diagnosis['wal']> {
  const { snapshotIndex } = await verifyWal({ disk, directory: walDirectory, logger });
  return snapshotIndex === 0 ? 'complete' : 'compacted';
}

/** Verifies every row. Resolves with the number of voters, or undefined if the store is missing or marked as corrupt. */
async function verifyStore({ backends, checksum, clock, disk }: Runtime): Promise<number | undefined> {
  if (!(await backends.exists(storeName)) || (await hasCorruptionMarker(disk))) return undefined;
  const store = await backends.open(storeName);
  try {
    for (let from = ''; ; await nextTurn(clock)) {
      const rows = store.range(buckets.key, { from, limit: rowsPerTurn });
      for (const row of rows) verifyChecksum(row, checksum);
      if (rows.length < rowsPerTurn) return readConsistentIndex(store).confState.voters.length;
      from = `${rows.at(-1)!.key}\0`;
    }
  } finally {
    await store.close();
  }
}

function ignoreCorruption(error: unknown): undefined {
  if (!(error instanceof CorruptionError)) throw error;
}

/** The settings may be outdated, so they decide only if the store names no voters. */
function memberKindOf(config: MemberConfig, voterCount: number): Diagnosis['member'] {
  const { initialCluster, initialClusterState, discovery, embedded } = config;
  const expectsPeers =
    initialCluster.length > 1 || initialClusterState === 'existing' || (discovery?.expected ?? 1) !== 1;
  if (voterCount === 0 ? !expectsPeers : voterCount === 1) return 'a standalone member';
  return embedded === undefined ? 'a kvd member of a cluster' : 'an embedded member of a cluster';
}
