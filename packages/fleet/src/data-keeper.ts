/**
 * Deals with a replica's data between two of its members. Data with a fault is healed first: the
 * store is rebuilt from the log, or the data is quarantined until a quorum releases it. Released
 * data is deleted or set aside.
 */
import type { ClusterId, DiskRetry, Logger } from '@quorate/base';
import { type FormationConfig, ownUrlsOf, recoverSeat, type SeatRecord } from '@quorate/formation';
import type { PeerSeatResponse } from '@quorate/proto';
import {
  corruptStoreName,
  type DataFault,
  listSetAside,
  type Member,
  prepareReplay,
  type Runtime,
  walDirectory,
} from '@quorate/server';
import { type FleetMonitor, setAsideAdvice } from './fleet-monitor.ts';
import type { LeaderFinder } from './leader-finder.ts';
import type { OpeningGateOptions } from './opening-gate.ts';
import { awaitRelease, mayReplay, unhealedError } from './quarantine.ts';
import type { ReplicaState } from './replica-state.ts';
import { disposalOf, finishRetirement, retire } from './retirement.ts';
import type { SeatRecorder } from './seat-recorder.ts';

/** The replica whose data is kept. */
export interface DataOwner {
  readonly state: ReplicaState;
  readonly isOpen: boolean;
  /** Opens the ports without a member, to report for the stopped member in `seat`. */
  openWithoutMember(seat: SeatRecord): Promise<{ readonly runtime: Runtime; close(): Promise<void> }>;
  /** Records that a quorum can do without the quarantined member. */
  released(clusterId: ClusterId, response: PeerSeatResponse): void;
}

export interface DataKeeperOptions extends Pick<OpeningGateOptions, 'notices' | 'onWait'> {
  readonly config: FormationConfig;
  readonly logger: Logger;
  readonly finder: LeaderFinder;
  readonly monitor: FleetMonitor;
  readonly recorder: SeatRecorder;
  /** Aborts when the replica is closed. */
  readonly closed: AbortSignal;
}

export class DataKeeper {
  readonly #owner: DataOwner;
  readonly #options: DataKeeperOptions;
  #isListingSetAside = false;

  constructor(owner: DataOwner, options: DataKeeperOptions) {
    this.#owner = owner;
    this.#options = options;
  }

  /** Finishes an interrupted retirement before the next member starts. */
  async prepare(runtime: Runtime): Promise<void> {
    await finishRetirement(runtime);
    this.#options.monitor.updateSetAside(await listSetAside(runtime));
  }

  /** Deals with the data of a member that has stopped. Resolves with undefined if the data stays as it is. */
  async retire(
    runtime: Runtime,
    member: Member | undefined,
    retry: DiskRetry,
  ): Promise<'retired' | 'rebuilding' | undefined> {
    const { config, logger, notices } = this.#options;
    const { phase } = this.#owner.state;
    if (phase.at !== 'retiring') return undefined;
    const release = phase.release ?? (await this.#heal(runtime, phase.fault!));
    if (typeof release !== 'object') return release;
    const { state, isOpen } = this.#owner;
    const { clusterId, epoch, members: knownMembers } = state.cluster;
    const peerUrls = isOpen ? ownUrlsOf(config) : undefined;
    const disposal = disposalOf(member, release, (state.phase as typeof phase).fault?.kind);
    const directory = await retire(runtime, disposal, { clusterId, epoch, knownMembers, peerUrls }, retry);
    if (directory === undefined) logger.info('gave up the seat, and deleted data that the leader has');
    else notices.warn('gave up the seat, and set the data aside', { directory, advice: setAsideAdvice });
    return 'retired';
  }

  /** Notices that an operator has deleted set-aside data. A slow disk must not delay the reports. */
  refreshSetAside(runtime: Runtime): void {
    const { logger, monitor } = this.#options;
    if (this.#isListingSetAside || monitor.findings.setAside === 0) return;
    this.#isListingSetAside = true;
    listSetAside(runtime)
      .then((paths) => monitor.updateSetAside(paths))
      .catch((error: unknown) => logger.debug('cannot list set-aside data', { reason: String(error) }))
      .finally(() => {
        this.#isListingSetAside = false;
      });
  }

  /** Resolves with the release unless the store is rebuilt, or with undefined if the replica is closed. */
  async #heal(runtime: Runtime, fault: DataFault): Promise<PeerSeatResponse | 'rebuilding' | undefined> {
    const { closed, notices, recorder } = this.#options;
    await recorder.mark(runtime.disk, fault);
    if (closed.aborted) return undefined;
    if (!(await mayReplay(fault, runtime))) {
      return this.#quarantine(runtime, fault).catch((error: unknown) => {
        if (error !== closed.reason) throw error;
        return undefined;
      });
    }
    await prepareReplay(runtime);
    notices.warn('the store of this replica is corrupt; rebuilding it from the log', {
      reason: fault.error.message,
      movedTo: corruptStoreName,
    });
    return 'rebuilding';
  }

  /** Keeps the ports open without a member, until a quorum has confirmed that it can do without this one. */
  async #quarantine(runtime: Runtime, fault: DataFault): Promise<PeerSeatResponse> {
    const { closed, config, finder, notices, onWait } = this.#options;
    const seat = await recoverSeat(runtime.disk, walDirectory);
    if (seat === undefined) throw unhealedError(fault);
    notices.warn('the data of this replica must not serve; it gives up its seat once a quorum can do without it', {
      reason: fault.error.message,
    });
    onWait?.(unhealedError(fault));
    const hasDiverged = seat.divergence !== undefined;
    const { cluster, isConfirmed } = this.#owner.state;
    const known = isConfirmed && !hasDiverged ? cluster : seat;
    // The leader may lack the latest members of a diverged history.
    const own = hasDiverged ? known.members.filter(({ id }) => id === seat.memberId) : [];
    const report = { ...known, members: own.length > 0 ? own : known.members, fault: `${config.name}: ${fault.kind}` };
    const host = await this.#owner.openWithoutMember(seat);
    try {
      const response = await awaitRelease(host.runtime, finder, report, closed);
      onWait?.(undefined);
      this.#owner.released(known.clusterId, response);
      return response;
    } finally {
      await host.close();
    }
  }
}
