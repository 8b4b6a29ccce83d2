/** Keeps the seat file of a replica's member current, without delaying the replica's reports. */

import type { Disk, Logger } from '@quorate/base';
import {
  isSameCluster,
  readDiscoveryFile,
  recoverSeat,
  type SeatRecord,
  writeSeatFile,
  type YieldedError,
} from '@quorate/formation';
import { type DataFault, type PeerIdentity, unknownEpoch, walDirectory } from '@quorate/server';

export class SeatRecorder {
  readonly #logger: Logger;
  #last: SeatRecord | undefined;
  #writing: Promise<void> | undefined;
  #hasYielded = false;
  /** Whether the last write failed, so that the next update repeats it. */
  #hasFailed = false;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Writes `record` if it is new. During another write it does nothing, so call it repeatedly. */
  update(disk: Disk, record: SeatRecord): void {
    if (this.#hasYielded) return;
    // Only a list that has the member shows at which address it was written.
    if (!record.members.some(({ id }) => id === record.memberId)) return;
    const last = this.#last;
    const isWritten = !this.#hasFailed && last?.incarnation === record.incarnation && isSameCluster(last, record);
    if (this.#writing !== undefined || isWritten) return;
    this.#last = record;
    this.#track(writeSeatFile(disk, record));
  }

  /** Durably records that the data has yielded to another cluster, and ignores later updates. Never rejects. */
  async markYielded(disk: Disk, { winner }: YieldedError): Promise<void> {
    this.#hasYielded = true;
    await this.#writing;
    const verdict = winner === 'restore' ? { isSupersededByRestore: true } : { hasYielded: true };
    const recovered = recoverSeat(disk, walDirectory);
    this.#track(recovered.then((seat) => seat && writeSeatFile(disk, { ...seat, members: [], ...verdict })));
    await this.#writing;
  }

  /** Resolves when no write is in progress. */
  async settled(): Promise<void> {
    await this.#writing;
  }

  /** Durably records a fault that the next startup might not detect again. */
  async mark(disk: Disk, { kind, error, successor }: DataFault): Promise<void> {
    if (kind !== 'diverged') return;
    const seat = await recoverSeat(disk, walDirectory);
    if (seat === undefined || seat.divergence !== undefined) return;
    await writeSeatFile(disk, { ...seat, ...successor, divergence: error.message });
  }

  #track(write: Promise<void>): void {
    this.#writing = write
      .then(
        () => {
          this.#hasFailed = false;
        },
        (error: unknown) => {
          // The member does not depend on the file, and reports a failing disk itself.
          if (!this.#hasFailed) this.#logger.warn('cannot write the seat file', { reason: String(error) });
          this.#hasFailed = true;
        },
      )
      .finally(() => {
        this.#writing = undefined;
      });
  }
}

/** Keeps what a spare knew about its cluster, because its log will not say that until it has caught up. */
export async function carryOverCluster(disk: Disk, identity: PeerIdentity): Promise<void> {
  const { epoch = unknownEpoch, knownMembers: members = [] } = (await readDiscoveryFile(disk)) ?? {};
  await writeSeatFile(disk, { ...identity, epoch, members });
}
