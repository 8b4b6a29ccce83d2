/**
 * Coordinates an erasure, which removes deleted and overwritten data from the files of all members.
 * Any voter can do so. See "Erasure" in docs/internals/compaction.md.
 */
import { formatId, type MemberId, sleep } from '@quorate/base';
import { type Caller, KeyServices } from '@quorate/client/internal';
import {
  type EraseHistoryResponse,
  InternalRaftRequest,
  KvError,
  type MemberRecord,
  type PeerEraseResponse,
  Status,
} from '@quorate/proto';
import { type ServerCall, type ServerStream, StatusError } from '@quorate/rpc';
import { caughtUp, type ReadIndex } from '../consensus/read-index.ts';
import type { HeaderSource } from '../consensus/response-header.ts';
import type { ClusterServer } from '../membership/cluster-server.ts';
import type { FeatureGate } from '../membership/feature-gate.ts';
import type { EraseQuery } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';
import { erasurePollMs, erasureStallMs, type LocalEraser } from '../space/local-eraser.ts';
import type { LiveState } from '../state/live-state.ts';

/** Written and deleted to create a revision without other tombstones. Its lease removes it after an interruption. */
const marker = { key: '\0quorate/erasure', value: 'null', ttl: 60 } as const;
const pollTimeoutMs = 10_000;
const fleetPollMs = 250;
/** An erasure starts over if a member has joined, which may have received old data. */
const passesMax = 3;

export interface ErasureServerOptions {
  readonly memberId: MemberId;
  readonly runtime: Pick<Runtime, 'clock' | 'peers'>;
  readonly headers: HeaderSource;
  readonly reads: Pick<ReadIndex, 'confirm'>;
  readonly features: Pick<FeatureGate, 'propose'>;
  readonly live: Pick<LiveState, 'appliedIndex' | 'current' | 'state'>;
  readonly cluster: Pick<ClusterServer, 'fleetListing'>;
  readonly eraser: Pick<LocalEraser, 'poll'>;
  /** Returns an in-process client with the credentials of `call`. */
  readonly connect: (call: ServerCall) => Caller;
}

export class ErasureServer {
  readonly #options: ErasureServerOptions;

  constructor(options: ErasureServerOptions) {
    this.#options = options;
  }

  /** Canceling the call ends the erasure, but a member finishes a rewrite that it has begun. */
  eraseHistory(call: ServerCall, stream: ServerStream<EraseHistoryResponse>): void {
    const { headers, live } = this.#options;
    const report = (step: string, member: string): void =>
      void stream.send({ header: headers.header(live.current?.store.currentRevision ?? 0), step, member });
    this.#erase(call, report).then(
      () => stream.end(),
      (error: unknown) => stream.fail(error),
    );
  }

  async #erase(call: ServerCall, report: (step: string, member: string) => void): Promise<void> {
    const { live, reads } = this.#options;
    const onAll = async (step: string, revision = 0): Promise<MemberId[]> => {
      await caughtUp(reads);
      const query = { step, index: live.appliedIndex, revision };
      const members = live.state.members.records();
      for (const member of members) {
        report(step, nameOf(member));
        await this.#finishStep(member, query, call);
      }
      if (step === 'check') await this.#checkFleet(call);
      return members.map(({ id }) => id);
    };
    await onAll('check');
    for (let pass = 0; pass < passesMax; pass++) {
      const revision = await this.#compact(call);
      const compacted = await onAll('compact', revision);
      await onAll('rewrite', revision);
      if ((await onAll('check')).every((id) => compacted.includes(id))) return report('done', '');
    }
    throw new StatusError(Status.FAILED_PRECONDITION, 'cannot erase the history while members keep joining; try again');
  }

  /** Compacts at a revision that follows every earlier write, and resolves with that revision. */
  async #compact(call: ServerCall): Promise<number> {
    const { connect, features } = this.#options;
    const { kv, lease } = new KeyServices(connect(call));
    const { id } = await lease.grant(marker.ttl);
    await kv.put(marker.key, marker.value, { lease: id });
    const { revision } = (await lease.revoke(id)).header;
    const compaction = { revision, physical: false };
    const compacted = await features.propose(InternalRaftRequest.create({ compaction }));
    if (compacted instanceof KvError && compacted.code !== 'compacted') throw compacted;
    return revision;
  }

  async #finishStep(member: MemberRecord, query: EraseQuery, call: ServerCall): Promise<void> {
    const { clock } = this.#options.runtime;
    let lag = { at: 0, sinceMs: 0 };
    while (!call.cancelled) {
      const { isDone, error, laggingAt } = await this.#poll(member, query);
      if (error !== '') throw failure(nameOf(member), error);
      if (isDone) return;
      if (laggingAt === 0 || laggingAt !== lag.at) lag = { at: laggingAt, sinceMs: clock.nowMs() };
      if (clock.nowMs() - lag.sinceMs > erasureStallMs) throw failure(nameOf(member), 'it does not catch up');
      await sleep(clock, erasurePollMs);
    }
    throw new KvError('requestCanceled');
  }

  #poll(member: MemberRecord, query: EraseQuery): Promise<PeerEraseResponse> {
    const { eraser, memberId, runtime } = this.#options;
    if (member.id === memberId) return eraser.poll(query);
    return runtime.peers.erase(member.id, query, pollTimeoutMs).catch((error: Error) => {
      const isOld = error instanceof StatusError && error.status === Status.UNIMPLEMENTED;
      const down = `it is down or unreachable (${error.message}); start it or remove it`;
      throw failure(nameOf(member), isOld ? 'it runs version 0.18.0; upgrade it' : down);
    });
  }

  /**
   * A replica that reports without a seat has no data but what it has set aside. Waits until a new
   * leader has all reports, and until the replicas that have lost their seats have cleared their data.
   */
  async #checkFleet(call: ServerCall): Promise<void> {
    const { cluster, runtime } = this.#options;
    const untilMs = runtime.clock.nowMs() + erasureStallMs;
    while (!call.cancelled) {
      const { status, hasAllReports } = await cluster.fleetListing();
      const replica = status?.replicas.find(({ role, setAside }) => setAside > 0 && role !== 'voter');
      if (replica !== undefined) throw failure(replica.name, 'it has set-aside data; check and delete it');
      if (hasAllReports) return;
      if (runtime.clock.nowMs() > untilMs) {
        const reason = 'a replica is still giving up its seat, or the leader keeps changing';
        throw new StatusError(Status.FAILED_PRECONDITION, `cannot erase the history: ${reason}; try again`);
      }
      await sleep(runtime.clock, fleetPollMs);
    }
    throw new KvError('requestCanceled');
  }
}

function nameOf({ id, name }: MemberRecord): string {
  return name || formatId(id);
}

function failure(name: string, reason: string): StatusError {
  return new StatusError(Status.FAILED_PRECONDITION, `cannot erase the history of member ${name}: ${reason}`);
}
