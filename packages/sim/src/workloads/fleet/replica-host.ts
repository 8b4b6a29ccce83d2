/** A simulated host whose applications open a replica of a fleet. */
import { ClosedError } from '@quorate/client';
import { type FleetSettings, type Member, storeName } from '@quorate/server';
import { chance, logUniform } from '../../cluster/random.ts';
import { AppHost, type Site } from '../topology/app-host.ts';
import type { EmbeddedHandle } from '../topology/hosted-app.ts';

/** The fleet as one of its hosts sees it. */
export interface HostFleet {
  readonly site: Site;
  readonly settings: FleetSettings;
  /** Returns the host names behind the name in `join`. */
  resolve(): readonly string[];
  /** Called when a replica has opened, with the time at which its process started. */
  opened(host: ReplicaHost, sinceMs: number): void;
  /** Called when a member starts on a host. */
  started(host: ReplicaHost, member: Member): void;
  /** Called when `leave({ waitForSpare: false })` has resolved while the member still runs. */
  keptSeat(host: ReplicaHost): void;
  /** Called when a running replica has stopped its member, before it discards the data. */
  retiring(host: ReplicaHost, member: Member): void;
}

export class ReplicaHost extends AppHost {
  /** Whether one of its processes calls `leave()`, and after that one has exited, another. */
  isLeaving = false;
  /** Whether `leave()` has resolved. */
  hasLeft = false;
  /** Whether a replica has opened on the current disk. */
  hasJoined = false;
  /** When a replica last opened. */
  openedMs: number = Number.POSITIVE_INFINITY;
  /** When a running replica last stopped its member in order to discard the data. */
  retiredMs: number = Number.NEGATIVE_INFINITY;
  /** When the current disk was created. */
  diskCreatedMs: number = this.cluster.scheduler.nowMs;
  readonly #fleet: HostFleet;
  /** The handle on which `leave()` was called last. */
  #leaver: EmbeddedHandle | undefined;

  constructor(name: string, fleet: HostFleet, processCount: number) {
    const { site, settings } = fleet;
    const config = site.context.cluster.configOf(name);
    const cluster = {
      join: ['peers'],
      voters: settings.voters,
      voterGraceMs: settings.graceMs,
      listenPeerUrls: ['http://0.0.0.0:2380'],
    };
    super(site, { config, options: { shared: processCount > 1, cluster }, processCount });
    this.#fleet = fleet;
  }

  get isOpen(): boolean {
    return this.apps.every(({ handle }) => handle !== undefined);
  }

  /** Whether the handle on which `leave()` was called is still open. */
  get hasLeaver(): boolean {
    return this.#leaver !== undefined && this.#leaver.app.handle === this.#leaver;
  }

  async hasData(): Promise<boolean> {
    return (await this.sim.volume.hasLog()) || (await this.sim.backends.exists(storeName));
  }

  /** Calls `leave()` on an open handle, unless such a call is in progress. */
  leave(): void {
    this.isLeaving = true;
    const handles = this.apps.flatMap(({ handle }) => handle ?? []);
    if (this.hasLeaver || this.hasLeft || handles.length === 0) return;
    const handle = handles[this.random.below(handles.length)]!;
    this.#leaver = handle;
    handle.process.guard(() => this.cluster.spawn(this.#leave(handle)))();
  }

  /** Often stops a new replica that has not opened yet, as a failed startup probe does. */
  interruptStartup(): void {
    if (chance(this.random, 25)) return;
    this.cluster.scheduler.after(logUniform(this.random, 200, 1_500), () => {
      if (this.hasJoined || this.isRemoved) return;
      this.cluster.trace.addFault(`${this.sim.name} is stopped before it has opened`);
      for (const app of this.apps) app.close();
    });
  }

  override resolve(): readonly string[] {
    return this.#fleet.resolve();
  }

  override opened(handle: EmbeddedHandle): void {
    if (handle.db.isOwner) this.#fleet.opened(this, handle.startedMs);
    this.hasJoined = true;
    this.openedMs = this.cluster.scheduler.nowMs;
    super.opened(handle);
    if (this.isLeaving) this.leave();
  }

  override started(member: Member, isClosing: () => boolean): void {
    this.#fleet.started(this, member);
    const stop = member.stop.bind(member);
    member.stop = async (...options) => {
      await stop(...options);
      if (isClosing()) return;
      this.retiredMs = this.cluster.scheduler.nowMs;
      this.#fleet.retiring(this, member);
    };
  }

  async #leave(handle: EmbeddedHandle): Promise<void> {
    const timeoutMs = Number.POSITIVE_INFINITY;
    try {
      if (chance(this.random, 40)) {
        await handle.db.leave({ timeoutMs, waitForSpare: false });
        if (this.sim.running !== undefined) this.#fleet.keptSeat(this);
      }
      await handle.db.leave({ timeoutMs });
      this.hasLeft ||= handle.process.alive;
    } catch (error) {
      // A shutdown rejects the call, and the next process repeats it.
      if (handle.process.alive && !(error instanceof ClosedError && handle.isClosing())) throw error;
    }
  }
}
