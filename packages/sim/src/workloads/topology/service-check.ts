/**
 * Checks within a time limit that handles serve: each one completes a write, and a watch that it
 * opened before the latest fault delivers the writes of all.
 */
import { sleep } from '@quorate/base';
import { CompactedError } from '@quorate/client';
import { isTransient } from '@quorate/client/internal';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import type { EmbeddedHandle, HostedApp } from './hosted-app.ts';

/**
 * A call waits for a connection for up to 10 s, and can then be stuck on a member for about as
 * long. The rest covers an election and the retry.
 */
export const serviceMsMax = 30_000;
const prefix = 'service/';
const retryMs = 100;
/** The number of keys written in each cluster, which several checks can share. */
const keyCounts = new WeakMap<SimCluster, number>();

export class ServiceCheck {
  readonly #cluster: SimCluster;
  /** The revision up to which the watch of each handle has delivered. */
  readonly #watched = new Map<EmbeddedHandle, number>();
  readonly #stop = new AbortController();
  readonly #waitFor: (missing: () => string | undefined) => Promise<void>;

  /** `waitFor` enforces the time limit. */
  constructor(
    cluster: SimCluster,
    waitFor: (missing: () => string | undefined) => Promise<void> = (missing) => cluster.waitFor(missing, serviceMsMax),
  ) {
    this.#cluster = cluster;
    this.#waitFor = waitFor;
  }

  /** Rejects unless all of `apps` serve in time. A process that exits during the check is excused. */
  async expect(apps: readonly HostedApp[], when: string): Promise<void> {
    const waitFor = (missing: () => string | undefined): Promise<void> =>
      this.#waitFor(() => missing()?.concat(` ${when}`));
    await waitFor(() =>
      apps.find(({ handle, host }) => handle === undefined && !host.isRemoved)?.name.concat(' to open'),
    );
    const handles = apps.flatMap(({ handle }) => handle ?? []);
    const revisions = new Map<EmbeddedHandle, number>();
    for (const handle of handles) {
      if (!this.#watched.has(handle)) this.#spawn(handle, () => this.#watch(handle));
      this.#spawn(handle, async () => void revisions.set(handle, await this.#write(handle)));
    }
    const open = (): EmbeddedHandle[] => handles.filter((handle) => !handle.isClosing());
    await waitFor(() => {
      const writer = open().find((handle) => !revisions.has(handle));
      if (writer !== undefined) return `a write through ${writer.id}`;
      const revision = Math.max(...revisions.values());
      const watcher = open().find((handle) => this.#watched.get(handle)! < revision);
      return watcher && `the watch of ${watcher.id} to deliver revision ${revision}`;
    });
  }

  /** Writes a new key once, and resolves to the revision. Rejects if it was applied twice. */
  async put({ db, id }: EmbeddedHandle): Promise<number> {
    const { truth } = this.#cluster;
    const count = (keyCounts.get(this.#cluster) ?? 0) + 1;
    keyCounts.set(this.#cluster, count);
    const key = `${prefix}${count}`;
    const { header } = await db.kv.put(key, id);
    if (truth.recordAt(key, truth.lastRevision)?.version !== 1)
      throw new Error(`a write through ${id} was not applied exactly once`);
    return header.revision;
  }

  /** Cancels the watches. */
  close(): void {
    this.#stop.abort();
  }

  #spawn(handle: EmbeddedHandle, task: () => Promise<void>): void {
    const fail = (error: unknown): void => {
      if (!handle.isClosing() && !this.#stop.signal.aborted) this.#cluster.scheduler.fail(error);
    };
    handle.process.guard(() => void task().catch(fail))();
  }

  async #write(handle: EmbeddedHandle): Promise<number> {
    for (; ; await sleep(handle.clock, retryMs)) {
      try {
        return await this.put(handle);
      } catch (error) {
        if (!isTransient(error)) throw error;
      }
    }
  }

  async #watch(handle: EmbeddedHandle): Promise<void> {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      const { lastRevision } = this.#cluster.truth;
      this.#watched.set(handle, lastRevision);
      try {
        const events = handle.db.text.watch(prefix, { startRevision: lastRevision + 1, signal });
        for await (const { revision } of events) this.#watched.set(handle, revision);
        throw new Error(`the watch of ${handle.id} has ended`);
      } catch (error) {
        if (!(error instanceof CompactedError)) throw error;
      }
    }
  }
}
