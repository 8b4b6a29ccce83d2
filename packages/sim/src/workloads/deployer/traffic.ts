/** The application's reads and writes, through every replica that is ready. */
import type { Quorate } from 'quorate/internal';
import { pick } from '../../cluster/random.ts';
import { BaseWorkload } from '../base-workload.ts';
import type { WorkloadContext } from '../workload.ts';
import type { Container } from './container.ts';
import type { Orchestrator } from './orchestrator.ts';

export class Traffic extends BaseWorkload {
  /** The replicas that may serve a superseded cluster, because they cannot know better yet. */
  readonly stale: Set<Container> = new Set();
  readonly #site: Orchestrator;
  /** The replicas with a call in flight. */
  readonly #busy = new Set<Quorate>();
  /** The replicas through which a read and a write have succeeded. */
  #served = new Set<Quorate>();

  constructor(context: WorkloadContext, site: Orchestrator) {
    super(context);
    this.#site = site;
    this.#callLater();
  }

  /** Counts only the calls that start from now on. */
  override healed(): void {
    this.#served = new Set();
  }

  /** Names a call that must still succeed, or end once the traffic has stopped. */
  waitingFor(containers: readonly Container[] = this.#site.containers): string | undefined {
    if (this.isStopped) return containers.some(({ db }) => this.#busy.has(db!)) ? 'calls to end' : undefined;
    const idle = containers.find(({ db }) => !this.#served.has(db!));
    return idle && `calls through ${idle.sim.name} to succeed`;
  }

  /** Resolves when a new read and write have succeeded through each of `containers`. */
  expectService(containers: readonly Container[]): Promise<void> {
    this.#served = new Set();
    return this.#site.cluster.waitFor(() => {
      for (const container of containers) if (!this.#served.has(container.db!)) this.#call(container, 200);
      return this.waitingFor(containers);
    }, 180_000);
  }

  check(): string[] {
    return this.#site.checks.lostWrites();
  }

  #callLater(): void {
    const { scheduler, random } = this.context;
    if (this.isStopped) return;
    scheduler.after(random.below(1_000), () => this.#callLater());
    const idle = this.#site.containers.filter(({ db }) => db !== undefined && !this.#busy.has(db));
    if (idle.length > 0) this.#call(pick(random, idle), 0);
  }

  /** Starts a call unless one is in flight. After it, the replica is left alone for `restMs`. */
  #call(container: Container, restMs: number): void {
    const { db, sim } = container;
    if (db === undefined || this.#busy.has(db)) return;
    this.#busy.add(db);
    const rest = (): void => void this.context.scheduler.after(restMs, () => this.#busy.delete(db));
    sim.process!.guard(() => void this.#readAndWrite(container, db).finally(rest))();
  }

  async #readAndWrite(container: Container, db: Quorate): Promise<void> {
    const { checks } = this.#site;
    const served = this.#served;
    const wasStale = this.stale.has(container);
    try {
      if (!wasStale) await checks.read(container.sim.name, db);
      await checks.write(db, () => wasStale || this.stale.has(container));
      served.add(db);
      this.context.tally('calls through replicas', 2);
    } catch {
      // Calls fail during a long outage, and must succeed after it.
    }
  }
}
