/** The indexes that one `Collection` declares: adds them to the schema, builds them, and waits for them. */
import { unlessAborted } from '@quorate/base';
import { ClosedError, type Limits } from '@quorate/client';
import { callListener, errorText, isTransient, warnOnce, within } from '@quorate/client/internal';
import { Backfill } from './backfill.ts';
import type { Catalog } from './catalog.ts';
import { errorOf, IndexUnavailableError } from './errors.ts';
import { type Definition, type Index, indexIn, type Schema } from './format.ts';

/** The progress of an index build. */
export interface BuildProgress {
  /** The fields of the index. */
  readonly fields: readonly string[];
  /** Number of records that the build has indexed. */
  readonly indexed: number;
  /** Estimated number of records. It equals `indexed` at the end. */
  readonly total: number;
}

type ProgressListener = (progress: BuildProgress) => void;

export class DeclaredIndexes {
  readonly definitions: readonly Definition[];
  readonly #catalog: Catalog;
  /** The builds that this object is running or following, by index id. */
  readonly #builds = new Map<string, Promise<void>>();
  readonly #listeners = new Set<{ readonly onProgress: ProgressListener | undefined }>();
  /** Only the first use adds a dropped or failed index again, so that a running process does not undo a drop. */
  #hasRegistered = false;
  #registering: Promise<Schema> | undefined;

  constructor(catalog: Catalog, definitions: readonly Definition[]) {
    this.#catalog = catalog;
    this.definitions = definitions;
  }

  /** Returns true unless {@link register} has work to do. The schema lacks a definition again after a wipe or a restore. */
  areIn(schema: Schema): boolean {
    return this.#missingIn(schema).length === 0;
  }

  /** Returns the unique indexes that are not ready, and so cannot tell whether a value is free. */
  unenforcedIn(schema: Schema): Definition[] {
    return this.definitions.filter((one) => one.isUnique && indexIn(schema, one)?.state !== 'ready');
  }

  /** Adds the missing indexes without waiting for their builds. Concurrent calls share one attempt. */
  register(): Promise<Schema> {
    this.#registering ??= this.#add().finally(() => {
      this.#registering = undefined;
    });
    return this.#registering;
  }

  /** Resumes the builds that a write has seen. */
  observe(schema: Schema): void {
    for (const definition of this.definitions) {
      const index = indexIn(schema, definition);
      if (index?.state === 'building') void this.#build(index);
    }
  }

  /** Returns the index once it is ready. Rejects if it is dropped, or if its build fails. */
  whenReady(definition: Definition, limits: Limits): Promise<Index> {
    const explanation = `the index on ${definition.fields.join(', ')} is not ready; await ready() before the first query`;
    return within({ clock: this.#catalog.db.clock, explanation }, limits, (signal) =>
      unlessAborted(this.#whenReady(definition), signal),
    );
  }

  /** Adds every index that is not live, and waits for all of them. */
  async ready(limits: Limits, onProgress: ProgressListener | undefined): Promise<void> {
    const listener = { onProgress };
    this.#listeners.add(listener);
    try {
      await within(this.#catalog.db, limits, async (signal) => {
        await this.#catalog.add(this.definitions, { signal, timeoutMs: limits.timeoutMs });
        this.#hasRegistered = true;
        await unlessAborted(Promise.all(this.definitions.map((definition) => this.#whenReady(definition))), signal);
      });
    } finally {
      this.#listeners.delete(listener);
    }
  }

  #missingIn(schema: Schema): readonly Definition[] {
    if (!this.#hasRegistered) return this.definitions;
    return this.definitions.filter((definition) => indexIn(schema, definition) === undefined);
  }

  async #add(): Promise<Schema> {
    const missing = this.#hasRegistered ? this.#missingIn((await this.#catalog.read()).schema) : this.definitions;
    const schema = await this.#catalog.add(missing);
    this.#hasRegistered = true;
    this.observe(schema);
    return schema;
  }

  /** Each further round follows a build that ended because its index was replaced. */
  async #whenReady(definition: Definition): Promise<Index> {
    for (;;) {
      const { schema } = await this.#catalog.read();
      const index = indexIn(schema, definition);
      if (index === undefined || !this.areIn(schema)) await this.register();
      else if (index.state === 'ready') return index;
      else if (index.state === 'building') await this.#build(index);
      else throw this.unavailable(index);
    }
  }

  #build(index: Index): Promise<void> {
    const running = this.#builds.get(index.id);
    if (running !== undefined) return running;
    const { fields } = index;
    const backfill = new Backfill(this.#catalog, index, ({ indexed, total }) => {
      for (const { onProgress } of this.#listeners) callListener(onProgress, { fields, indexed, total });
    });
    const build = backfill.run().finally(() => this.#builds.delete(index.id));
    this.#builds.set(index.id, build);
    build.then(
      () => this.#warnIfFailed(index),
      (error: unknown) => {
        if (error instanceof ClosedError || isTransient(error) || this.#listeners.size > 0) return;
        const what = `the build of the index on ${fields.join(', ')} of collection ${JSON.stringify(this.#catalog.keys.name)}`;
        warnOnce(
          `${what} has stopped, and the next write or query resumes it: ${errorText(error)}`,
          `stopped ${index.id}`,
        );
      },
    );
    return build;
  }

  /** A caller of {@link ready} gets the error instead. */
  #warnIfFailed(built: Index): void {
    const index = indexIn(this.#catalog.lastSeen, built);
    if (index?.state !== 'failed' || this.#listeners.size > 0) return;
    warnOnce(`an index build has failed: ${this.unavailable(index).message}`, `failed ${index.id}`);
  }

  /** Returns the error for an index that is not live. */
  unavailable(index: Index): Error {
    const { name } = this.#catalog.keys;
    if (index.state === 'failed') return errorOf(name, index.fields, index.problem);
    return new IndexUnavailableError(name, index.fields, 'was dropped; stop declaring it, or call ready() to build it');
  }
}
