/**
 * Applies the entries of etcd's WAL that are not yet in its store. Requests have the same encoding
 * in etcd and kvd, so they go through the regular appliers and produce the same result.
 */

import { type Backend, isOfflineBatchFull } from '@quorate/backend';
import { type Clock, FatalError, type Logger, nextTurn, noCrashPoints, silentMeter } from '@quorate/base';
import { Entry, EntryType, InternalRaftRequest, Reader } from '@quorate/proto';
import { type Checksum, memberDefaults, StateMachine } from '@quorate/server';
import { BackupError } from '../backup-error.ts';
import type { EtcdEntry } from './etcd-log.ts';

export interface ReplayOptions {
  /** The state before the first entry. It is closed when the replay ends. */
  readonly store: Backend;
  readonly entries: AsyncIterable<EtcdEntry>;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly checksum: Checksum;
  /** Returns a bcrypt hash string. */
  readonly hashPassword: (password: string) => Promise<string>;
}

/** InternalRaftRequest fields that change keys, leases, alarms, users or roles. */
const appliedFields: ReadonlySet<number> = new Set([
  ...[3, 4, 5, 6, 7, 8, 9, 10, 11, 1000, 1011],
  ...[1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204],
]);
/** The requests that add a user or change a password. */
const passwordFields: ReadonlySet<number> = new Set([1100, 1103]);
/**
 * Fields that do not affect the imported state: the legacy request ID, authentication, reads,
 * member attributes and versions.
 */
const ignoredFields: ReadonlySet<number> = new Set([
  ...[1, 1012, 1013, 1300, 1301, 1302, 9900],
  ...[1102, 1106, 1107, 1202],
]);
const headerField = 100;
/** Identifies an etcd v2 request, whether bare or wrapped in an InternalRaftRequest. */
const v2RequestField = 2;

/**
 * Returns the store's revision after the last entry. Rejects with BackupError on an unsupported
 * entry, in which case the store must be discarded.
 */
export async function replayEtcdLog(options: ReplayOptions): Promise<number> {
  const { store, clock, logger, checksum } = options;
  const unused = (): never => {
    throw new FatalError('unexpected callback while replaying an etcd entry');
  };
  const state = await StateMachine.open({
    config: { ...memberDefaults, name: '', initialCluster: [], advertiseClientUrls: [] },
    runtime: {
      clock,
      logger,
      checksum,
      meter: silentMeter,
      crash: noCrashPoints,
      onFatal: () => {},
      passwords: { hash: unused, matches: unused },
    },
    // etcd's entries carry no proposer ID, so none can match this one.
    memberId: 1n,
    backend: store,
    hooks: {
      resolve: unused,
      responseBytesMax: () => 0,
      headerPrefix: unused,
      applyConfChange: unused,
      membersChanged: unused,
    },
  });
  try {
    for await (const entry of options.entries) {
      await apply(state, entry, options);
      const { backend } = state;
      if (isOfflineBatchFull(backend.stagedCount, backend.stagedBytes)) await backend.commit().done;
    }
    return state.store.currentRevision;
  } finally {
    await state.close();
  }
}

async function apply(
  { applyLoop }: StateMachine,
  entry: EtcdEntry,
  { clock, hashPassword }: Pick<ReplayOptions, 'clock' | 'hashPassword'>,
): Promise<void> {
  const { index, term } = entry;
  try {
    const { data, field } = requestOf(entry);
    const request = passwordFields.has(field) ? await withHash(data, hashPassword) : data;
    const entries = [Entry.create({ index, term, type: EntryType.ENTRY_NORMAL, data: request })];
    while (!applyLoop.apply(entries)) await nextTurn(clock);
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new BackupError(
      `entry ${index} of etcd's log cannot be applied (${reason}); restart etcd on the directory, save a snapshot ` +
        'with etcdctl, and restore that',
      { cause },
    );
  }
}

/**
 * Converts an entry to a kvd request, and returns it with the number of its request field. The data
 * is empty if the entry is a no-op for kvd.
 */
function requestOf({ type, data }: EtcdEntry): { data: Buffer; field: number } {
  const nothing = { data: Buffer.alloc(0), field: 0 };
  if (type !== 0) return nothing;
  const fields: Buffer[] = [];
  // A request with only a header is a no-op.
  let asked = 0;
  const reader = new Reader(data);
  while (reader.pos < data.length) {
    const start = reader.pos;
    const tag = reader.tag();
    const field = tag >>> 3;
    if (field === v2RequestField) return nothing;
    reader.skip(tag);
    if (appliedFields.has(field)) asked = field;
    if (field === headerField || appliedFields.has(field)) fields.push(data.subarray(start, reader.pos));
    else if (!ignoredFields.has(field)) throw new BackupError(`unknown request ${field}`);
  }
  return asked === 0 ? nothing : { data: Buffer.concat(fields), field: asked };
}

/**
 * Hashes the password in a request. etcd 3.4 logs passwords in plaintext and hashes them on apply.
 */
async function withHash(data: Buffer, hashPassword: ReplayOptions['hashPassword']): Promise<Buffer> {
  const request = InternalRaftRequest.decode(data);
  const user = request.authUserAdd ?? request.authUserChangePassword!;
  if (user.password === '' || user.hashedPassword !== '') return data;
  user.hashedPassword = Buffer.from(await hashPassword(user.password)).toString('base64');
  user.password = '';
  return InternalRaftRequest.encode(request);
}
