/**
 * Computes the expected state of a store by replaying the log on a fresh backend. After a crash, a
 * store must equal the replay up to its consistent index.
 */
import { readConsistentIndex } from '@quorate/apply';
import { allBuckets, type Backend, MemoryBackendFactory } from '@quorate/backend';
import { type Clock, type MemberId, noCrashPoints, SeededRandom, silentLogger, silentMeter } from '@quorate/base';
import { ConfState, type Entry } from '@quorate/proto';
import { type MemberConfig, type Runtime, StateMachine } from '@quorate/server';
import { crc32c } from '@quorate/wal';
import { bucketParts, summaryParts } from './state-parts.ts';

/** All of a member's state that the log determines, in a comparable form. */
export type StateDigest = Readonly<Record<string, string | number>> & { readonly index: number };

/** A frozen clock, so that no background work runs during a replay. */
const frozenClock: Clock = {
  nowMs: () => 0,
  wallMs: () => 0,
  after: () => ({ cancel: () => {} }),
  soon: (fn) => void Promise.resolve().then(fn),
};

export interface ReplayOptions {
  readonly config: MemberConfig;
  readonly memberId: MemberId;
  /** The whole log, from index 1. */
  readonly entries: readonly Entry[];
  readonly upTo: number;
}

export async function replayLog(options: ReplayOptions): Promise<StateDigest> {
  const backend = await new MemoryBackendFactory().open('replay');
  const state = await openState(options.config, options.memberId, backend);
  const entries = options.entries.filter((entry) => entry.index <= options.upTo);
  while (!state.applyLoop.apply(entries));
  return digest(state);
}

/** Returns the digest of a store as a crash left it. */
export async function digestStore(config: MemberConfig, memberId: MemberId, backend: Backend): Promise<StateDigest> {
  return digest(await openState(config, memberId, backend));
}

/** Opens a copy of a running member's store, as a restart without a saved index would. */
export async function rebuildState(config: MemberConfig, memberId: MemberId, live: Backend): Promise<StateMachine> {
  const rows = allBuckets.map((bucket) => [bucket, live.range(bucket, { from: '' })] as const);
  const copy = await new MemoryBackendFactory().open('copy');
  for (const [bucket, all] of rows) for (const { key, value } of all) copy.put(bucket, key, value);
  return openState(config, memberId, copy);
}

function openState(config: MemberConfig, memberId: MemberId, backend: Backend): Promise<StateMachine> {
  const unused = (): never => {
    throw new Error('unexpected call during a replay');
  };
  const runtime: Runtime = {
    clock: frozenClock,
    random: new SeededRandom(0),
    disk: undefined as never,
    backends: undefined as never,
    peers: undefined as never,
    logger: silentLogger,
    meter: silentMeter,
    crash: noCrashPoints,
    checksum: crc32c,
    passwords: { hash: unused, matches: unused },
    onFatal: unused,
  };
  const hooks = {
    resolve: () => {},
    responseBytesMax: () => 0,
    headerPrefix: unused,
    // These replays use a single-member cluster.
    applyConfChange: () => ConfState.create({ voters: [memberId] }),
    membersChanged: () => {},
  };
  // No caller waits for results, and replaying under another member ID skips building them.
  return StateMachine.open({ config, runtime, memberId: memberId ^ 1n, backend, hooks });
}

async function digest(state: StateMachine): Promise<StateDigest> {
  const { index, term } = readConsistentIndex(state.backend);
  const { hash } = await state.store.hashKv(0);
  const rows = state.store
    .read()
    .range('\0', '\0')
    .rows.map((row) => row.toString('hex'));
  return { index, term, hash, rows: rows.join(), ...summaryParts(state), ...bucketParts(state) };
}
