/**
 * Two releases of an application share a collection, while the indexes that only the new one declares
 * are built and dropped, also in a full store. At every revision, no entry is missing or stale, and no unique value has two
 * owners. Each query returns what the records held during its call, a bulk write changes each match once,
 * and builds finish and live queries catch up after the faults.
 */
import { sleep } from '@quorate/base';
import { atomically, ClosedError, KvError } from '@quorate/client';
import { isNoSpace } from '@quorate/client/internal';
import {
  type BulkProgress,
  Collection,
  type CollectionOptions,
  DuplicateError,
  each,
  IndexUnavailableError,
} from '@quorate/recipes/collection';
import { chance, logUniform, pick } from '../../cluster/random.ts';
import { type Actor, ClientWorkload, promptMs } from './client-workload.ts';
import {
  type CollectionState,
  duplicateIn,
  indexPrefix,
  recordPrefix,
  type StoredIndex,
  stateOf,
  type User,
  violationsOf,
} from './collection-state.ts';
import type { KeyChange } from './key-history.ts';

/** One process, with the collection as its release declares it. */
interface Release {
  readonly actor: Actor;
  readonly users: Collection<User>;
  readonly isNew: boolean;
}

interface Query {
  /** Only the new release can select a tag, or sort by score. */
  readonly where: { readonly team: string } | { readonly tags: string };
  readonly range?: { readonly by: 'score'; readonly start: number; readonly end: number } | undefined;
  readonly reverse?: boolean;
  readonly limit?: number;
  /** Chooses the order of ids, because two indexes of the new release start with the team. */
  readonly by?: readonly [];
}

/** Returns what is wrong with the revision that stores a version, if anything. */
type CommitCheck = (change: KeyChange, before: CollectionState, after: CollectionState) => string | undefined;

const oldDefinition: CollectionOptions<User> = { unique: ['email'], indexes: ['team'] };
const newDefinition: CollectionOptions<User> = {
  unique: ['email', 'handle'],
  indexes: ['team', ['team', 'score'], [each('tags'), 'score']],
};
const newIndexes = [['handle'], ['team', 'score'], [each('tags'), 'score']];
/** One is a prefix of the other, and contains the separator of an entry's values. */
const teams = ['red', 'red 2'];
const tags = ['a', 'a b', 'c'];
const isolations = ['serializableSnapshot', 'serializable'] as const;

export class Collections extends ClientWorkload {
  /** Every state that the collection has had. */
  readonly #states: CollectionState[] = [{ users: new Map(), indexes: [] }];
  /** The stamps of the versions that were stored. */
  readonly #stored = new Set<string>();
  readonly #commitChecks = new Map<string, CommitCheck>();
  readonly #ids = Array.from({ length: pick(this.random, [3, 8, 20]) }, (_, i) => `u${i}`);
  readonly #ttlPercent = pick(this.random, [0, 20, 60]);
  /** Share of the handles that may be taken, which fails a build. */
  readonly #commonHandlePercent = pick(this.random, [0, 0, 10, 50]);
  /** Share of the drops that find the store full. */
  readonly #fullPercent = this.calm === undefined ? pick(this.random, [0, 30, 70]) : 0;
  readonly #buildWaiters: (() => void)[] = [];
  readonly #built = this.sometimes('an index is built from existing records', 20);
  readonly #overlapped = this.sometimes('a record changes during a build', 15);
  readonly #failed = this.sometimes('duplicates fail a build', 2);
  readonly #droppedEarly = this.sometimes('an index is dropped during its build', 2);
  readonly #droppedWhenFull = this.sometimes('a drop finds the store full', 5);
  readonly #rejected = this.sometimes('a write is rejected as a duplicate', 15);
  readonly #rechecked = this.sometimes('a bulk write skips a record that no longer matches', 2);
  readonly #followed = this.sometimes('a live query yields a changed result', 20);

  start(): void {
    this.history.onRevision((changes) => this.#checkRevision(changes));
    this.spawn('old', 2, (actor) => this.#serve(this.#release(actor, false)));
    this.spawn('new', 1, async (actor) => {
      await this.think(actor, 3_000, () => this.phase !== 'faults');
      this.#serve(this.#release(actor, true));
    });
    this.spawn('migration', 1, (actor) => {
      const release = this.#release(actor, true);
      this.repeat(actor, 'a build', () => this.#migrate(release));
      this.repeat(actor, 'a drop', () => this.#drop(release), 3_000);
    });
  }

  protected override missing(): string | undefined {
    const index = this.phase === 'healed' ? this.#building() : undefined;
    return index && `the build of the index on ${index.fields} to finish`;
  }

  get #state(): CollectionState {
    return this.#states.at(-1)!;
  }

  #building(): StoredIndex | undefined {
    return this.#state.indexes.find(({ state }) => state === 'building');
  }

  #release(actor: Actor, isNew: boolean): Release {
    return { actor, isNew, users: new Collection<User>(actor.space, 'users', isNew ? newDefinition : oldDefinition) };
  }

  #serve(release: Release): void {
    const writes = [this.#put, this.#put, this.#putAll, this.#update, this.#delete, this.#move, this.#rank];
    const queries = [this.#find, this.#list, this.#count];
    const step = (steps: typeof writes) => () => this.#explained(() => pick(this.random, steps).call(this, release));
    this.repeat(release.actor, 'a write', () => this.concurrently(1 + this.random.below(3), step(writes)));
    this.repeat(release.actor, 'a query', step(queries));
    this.repeat(release.actor, 'a bulk write', step([this.#updateAll, this.#updateAll, this.#deleteAll]), 3_000);
    this.repeat(release.actor, 'a live query', step([this.#follow]), 3_000);
    if (!release.isNew) this.repeat(release.actor, 'a racing write', step([this.#raceWithBuild]), 100);
  }

  async #migrate({ actor, users }: Release): Promise<boolean> {
    // The writes and queries of the new release must resume an interrupted build without this call.
    if (this.phase !== 'faults' && this.#building() !== undefined) return false;
    const statesSince = this.#observe();
    return this.#explained(async () => {
      try {
        await users.ready({ ...this.limits(actor), onProgress: () => this.disturb(actor) });
      } catch (error) {
        if (error instanceof DuplicateError) await users.delete(error.ids[1]);
        throw error;
      }
      const unready = newIndexes.find((fields) => !statesSince().some((state) => isReady(state, fields)));
      this.expect(unready === undefined, () => `ready() resolved without the index on ${unready}`);
      if (!chance(this.random, 30)) return;
      const { added, removed } = await users.reindex();
      this.expect(added + removed === 0, () => `reindex added ${added} and removed ${removed} entries`);
    });
  }

  async #drop({ actor, users }: Release): Promise<void> {
    if (this.phase !== 'faults') return;
    if (!this.callFaults.isFull && chance(this.random, this.#fullPercent)) await this.#fill(actor);
    const fields = pick(this.random, newIndexes);
    const index = indexOn(this.#state, fields);
    this.disturb(actor);
    this.#droppedWhenFull(this.callFaults.isFull);
    const statesSince = this.#observe();
    // A duplicate can fail the new build of another index.
    await this.#explained(async () => {
      await users.dropIndex(fields, this.limits(actor)).catch((error: unknown) => {
        // Only the drop of a ready index would suspend the unique ones.
        const wasReady = statesSince().some((state) => isReady(state, fields));
        this.expect(!isNoSpace(error) || wasReady, () => 'a full store rejected the drop of an unfinished index');
        throw error;
      });
    });
    const left = index === undefined ? [] : this.history.under(`${indexPrefix}${index.id}/`);
    this.expect(left.length === 0, () => `dropping the index on ${fields} left ${left[0]!.key}`);
  }

  /** Fills the store for a while, and starts a process there that may declare an index that the schema lacks. */
  async #fill(actor: Actor): Promise<void> {
    const forMs = logUniform(this.random, 100, 3_000);
    this.context.trace.addFault(`the store of a collection is full for ${forMs} ms`);
    this.callFaults.isFull = true;
    this.context.scheduler.after(forMs, () => (this.callFaults.isFull = false));
    if (chance(this.random, 50)) await this.#delete(this.#release(actor, true));
  }

  #despiteFullStore<Result>(call: Promise<Result>): Promise<Result> {
    return call.catch((error: unknown) => {
      this.expect(!isNoSpace(error), () => 'a full store rejected a delete');
      throw error;
    });
  }

  async #put({ actor, users, isNew }: Release): Promise<void> {
    const user = this.#drawUser(actor);
    this.#commitChecks.set(user.stamp, ({ key }, before) => {
      const isClaim = user.handle !== null && user.handle !== before.users.get(key.slice(recordPrefix.length))?.handle;
      return isNew && isClaim && !isReady(before, ['handle']) ? 'claimed a handle without a ready index' : undefined;
    });
    await users.put(pick(this.random, this.#ids), user, { ...this.limits(actor), ...this.#drawTtl() });
    this.#expectStored(user);
  }

  /** Builds are short, so few other writes land in one. This one may take a handle that has no entry yet. */
  async #raceWithBuild({ actor, users }: Release): Promise<void> {
    await Promise.race([new Promise<void>((resolve) => this.#buildWaiters.push(resolve)), sleep(actor.clock, 2_000)]);
    await this.rest(actor, 30);
    const other = this.#state.users.get(pick(this.random, this.#ids));
    const takesHandle = this.phase === 'faults' && this.#building() !== undefined && chance(this.random, 50);
    const user = { ...this.#drawUser(actor), ...(takesHandle && other && { handle: other.handle }) };
    await users.put(pick(this.random, this.#ids), user);
    this.#expectStored(user);
  }

  async #putAll({ actor, users }: Release): Promise<void> {
    const ids = this.#ids.filter((id) => !this.#state.users.has(id));
    const records = ids.map((id) => [id, { ...this.#drawUser(actor), email: this.newId(actor) }] as const);
    await users.putAll(records, this.#drawTtl());
    for (const [, user] of records) this.#expectStored(user);
  }

  async #update({ actor, users }: Release): Promise<void> {
    const change = async (old: User | undefined): Promise<User> => {
      const drawn = this.#drawUser(actor);
      const user = { ...(old ?? drawn), score: drawn.score, tags: drawn.tags, stamp: drawn.stamp };
      this.#commitChecks.set(user.stamp, ({ previous, lease }) => {
        if (stampOf(previous) !== old?.stamp) return 'overwrote a version that it had not read';
        return lease === (previous?.lease ?? 0n) ? undefined : 'did not keep the TTL';
      });
      await this.rest(actor, 100);
      return user;
    };
    this.#expectStored(await users.update(pick(this.random, this.#ids), change, this.limits(actor)));
  }

  async #delete({ actor, users }: Release): Promise<void> {
    const id = pick(this.random, this.#ids);
    const statesSince = this.#observe();
    await this.#despiteFullStore(users.delete(id, this.limits(actor)));
    const isGone = statesSince().some((state) => !state.users.has(id));
    this.expect(isGone, () => `${id} outlived its delete`);
  }

  /** Moves the matches within the index, or out of the query's range. */
  async #updateAll({ actor, users, isNew }: Release): Promise<void> {
    const { where, range } = this.#drawQuery(isNew);
    const written = new Set<string>();
    const change = async (old: User, id: string): Promise<User> => {
      const { score, tags, stamp } = this.#drawUser(actor);
      this.#commitChecks.set(stamp, ({ previous, lease }) => {
        if (stampOf(previous) !== old.stamp) return 'overwrote a version that it had not read';
        if (!matches(old, { where, range })) return 'changed a record that did not match';
        if (written.has(id)) return `visited ${id} again`;
        written.add(id);
        return lease === previous!.lease ? undefined : 'did not keep the TTL';
      });
      await this.rest(actor, 50);
      return { ...old, score, tags, stamp };
    };
    const statesSince = this.#observe();
    const onProgress = (progress: BulkProgress): void => {
      this.#rechecked(progress.written < progress.visited);
      this.disturb(actor);
    };
    const count = await users.updateAll(where, change, { ...range, ...this.limits(actor), onProgress });
    this.expect(count === written.size, () => `updateAll returned ${count}, but wrote [${[...written]}]`);
    const missed = matchingThroughout(statesSince(), { where, range }).filter((id) => !written.has(id));
    this.expect(missed.length === 0, () => `updateAll missed ${missed}`);
  }

  async #deleteAll({ actor, users, isNew }: Release): Promise<void> {
    const { where, range } = this.#drawQuery(isNew);
    const statesSince = this.#observe();
    const onProgress = (): void => this.disturb(actor);
    const count = await users.deleteAll(where, { ...range, ...this.limits(actor), onProgress });
    const states = statesSince();
    const missed = matchingThroughout(states, { where, range });
    this.expect(missed.length === 0, () => `deleteAll missed ${missed}`);
    const deleted = states
      .slice(1)
      .flatMap(({ users }, i) => select(states[i]!, { where, range }).filter(([id]) => !users.has(id)));
    this.expect(count <= deleted.length, () => `deleteAll returned ${count}, but only [${describe(deleted)}] matched`);
  }

  /** Reads whenever its result is outdated, so a lost wakeup leaves it waiting until another write, or forever. */
  async #follow({ actor, users, isNew }: Release): Promise<void> {
    const query = this.#drawQuery(isNew);
    const { where, range, ...page } = query;
    const resultOf = (state: CollectionState): string => describe(select(state, query));
    let statesSince = this.#observe();
    let isFirst = true;
    let restsLeft = 1 + this.random.below(8);
    const results = users.follow(where, { ...range, ...page });
    try {
      for (;;) {
        // The new release may have to wait for a build.
        const { value } = await (isNew ? results.next() : this.promptly(2 * promptMs, 'a live query', results.next()));
        if (value === undefined) throw new ClosedError();
        const found = describe(value);
        const isRight = statesSince().some((state) => resultOf(state) === found);
        this.expect(isRight, () => `the live query ${JSON.stringify(query)} returned [${found}]`);
        this.#followed(!isFirst);
        isFirst = false;
        do {
          if (restsLeft-- === 0) return;
          this.disturb(actor);
          await this.rest(actor, 500);
        } while (resultOf(this.#state) === found);
        statesSince = this.#observe();
      }
    } finally {
      await results.return();
    }
  }

  /** Hands the unique values of one record to another in a single commit. */
  async #move({ actor, users }: Release): Promise<void> {
    const [from, to] = [pick(this.random, this.#ids), pick(this.random, this.#ids)];
    const options = {
      ...this.limits(actor),
      isolation: pick(this.random, [...isolations, 'repeatableReads'] as const),
    };
    const moved = await atomically(
      actor.space,
      async (tx) => {
        const old = await users.in(tx).get(from);
        if (old === undefined) return undefined;
        const user = { ...old, stamp: this.newId(actor) };
        this.#commitChecks.set(user.stamp, (_, before, after) => {
          const isMoved = before.users.get(from)?.stamp === old.stamp && (from === to || !after.users.has(from));
          return isMoved ? undefined : `did not replace ${from} atomically`;
        });
        await users.in(tx).delete(from);
        await users.in(tx).put(to, user, this.#drawTtl());
        await this.stayInSection(actor, 100);
        return user;
      },
      options,
    );
    if (moved !== undefined) this.#expectStored(moved);
  }

  /** Writes a record that depends on a query, whose result must still hold at the commit. */
  async #rank({ actor, users, isNew }: Release): Promise<void> {
    const query = this.#drawQuery(isNew);
    const { where, range, ...page } = query;
    const options = { ...this.limits(actor), isolation: pick(this.random, isolations) };
    const ranked = await atomically(
      actor.space,
      async (tx) => {
        const found = describe(await users.in(tx).map(where, { ...range, ...page }));
        const user = this.#drawUser(actor);
        this.#commitChecks.set(user.stamp, (_, before) =>
          describe(select(before, query)) === found ? undefined : `committed after the outdated result [${found}]`,
        );
        await users.in(tx).put(pick(this.random, this.#ids), user);
        return user;
      },
      options,
    );
    this.#expectStored(ranked);
  }

  async #find({ actor, users, isNew }: Release): Promise<void> {
    const field = isNew && chance(this.random, 70) ? 'handle' : 'email';
    const value = (this.#state.users.get(pick(this.random, this.#ids)) ?? this.#drawUser(actor))[field] ?? 'none';
    const statesSince = this.#observe();
    const found = await users.find({ [field]: value }, this.limits(actor));
    const isRight = statesSince().some((state) => {
      const owners = [...state.users].filter(([, user]) => user[field] === value);
      return found === undefined ? owners.length === 0 : owners.some((one) => describe([one]) === describe([found]));
    });
    this.expect(isRight, () => `find of ${field} ${value} returned [${describe(found ? [found] : [])}]`);
  }

  async #list({ actor, users, isNew }: Release): Promise<void> {
    const query = this.#drawQuery(isNew);
    const { where, range, ...page } = query;
    const options = { ...range, ...page, ...this.limits(actor) };
    const statesSince = this.#observe();
    const found: [string, User][] = [];
    if (chance(this.random, 60)) found.push(...(await users.map(where, options)));
    else {
      for await (const record of users.scan(where, options)) {
        found.push(record);
        await this.rest(actor, 100);
      }
    }
    const isRight = statesSince().some((state) => describe(select(state, query)) === describe(found));
    this.expect(isRight, () => `the query ${JSON.stringify(query)} returned [${describe(found)}]`);
  }

  async #count({ actor, users, isNew }: Release): Promise<void> {
    const query = { ...this.#drawQuery(isNew), limit: 0 };
    const statesSince = this.#observe();
    const count = await users.count(query.where, { ...query.range, ...this.limits(actor) });
    const isRight = statesSince().some((state) => select(state, query).length === count);
    this.expect(isRight, () => `the count of ${JSON.stringify(query)} returned ${count}`);
  }

  /** Resolves with false if `step` fails with an error of the collection, which a state during the step must explain. */
  async #explained(step: () => Promise<void>): Promise<boolean> {
    const statesSince = this.#observe();
    try {
      await step();
      return true;
    } catch (error) {
      this.fallback('a write failed for an expired lease')(error instanceof KvError && error.code === 'leaseNotFound');
      if (!(error instanceof DuplicateError || error instanceof IndexUnavailableError)) throw error;
      const cause = error instanceof DuplicateError || error.cause instanceof DuplicateError ? 'failed' : 'dropped';
      const isUnusable = statesSince().some((state) => indexOn(state, error.fields)?.state === cause);
      const isTaken = error instanceof DuplicateError && statesSince().some(({ users }) => users.has(error.ids[0]));
      this.expect(isUnusable || isTaken, () => `nothing explains ${error}`);
      this.#rejected(!isUnusable);
      return false;
    }
  }

  /** Returns a function that lists the states from now until it is called. */
  #observe(): () => CollectionState[] {
    const first = this.#states.length - 1;
    return () => this.#states.slice(first);
  }

  #expectStored({ stamp }: User): void {
    this.expect(this.#stored.has(stamp), () => `${stamp} was acknowledged, but not stored`);
  }

  #drawUser(actor: Actor): User {
    const { random } = this;
    const stamp = this.newId(actor);
    const isCommon = this.phase === 'faults' && chance(random, this.#commonHandlePercent);
    return {
      email: `e${random.below(2 * this.#ids.length)}`,
      handle: isCommon ? `h${random.below(3)}` : pick(random, [stamp, stamp, null]),
      team: pick(random, teams),
      score: random.below(7) - 3,
      tags: Array.from({ length: random.below(4) }, () => pick(random, tags)),
      stamp,
    };
  }

  #drawTtl(): { ttl?: number } {
    return chance(this.random, this.#ttlPercent) ? { ttl: 1 + this.random.below(3) } : {};
  }

  #drawQuery(isNew: boolean): Query {
    const { random } = this;
    const range = { by: 'score', start: -random.below(4), end: 1 + random.below(4) } as const;
    const page = { reverse: chance(random, 50), limit: pick(random, [0, 0, 2]) };
    if (isNew && chance(random, 30)) return { where: { tags: pick(random, tags) }, range, ...page };
    return { where: { team: pick(random, teams) }, ...page, ...(isNew && chance(random, 80) ? { range } : { by: [] }) };
  }

  #checkRevision(changes: readonly KeyChange[]): void {
    const [before, after] = [this.#state, stateOf(this.history.live)];
    this.#states.push(after);
    for (const violation of violationsOf(this.history.live, after)) this.expect(false, () => violation);
    for (const change of changes.filter(({ key }) => key.startsWith(recordPrefix))) {
      this.#overlapped(this.#building() !== undefined);
      const stamp = stampOf(change);
      if (stamp === undefined) continue;
      const violation = this.#stored.has(stamp)
        ? 'was applied twice'
        : this.#commitChecks.get(stamp)?.(change, before, after);
      this.expect(violation === undefined, () => `the write ${stamp} ${violation}`);
      this.#stored.add(stamp);
    }
    for (const index of after.indexes) {
      if (!before.indexes.some(({ id }) => id === index.id)) for (const wake of this.#buildWaiters.splice(0)) wake();
      if (!before.indexes.some(({ id, state }) => id === index.id && state === 'building')) continue;
      this.#built(index.state === 'ready' && after.users.size > 0);
      this.#droppedEarly(index.state === 'dropped');
      if (index.state === 'ready') this.context.tally('index builds');
      if (index.state === 'failed') this.#checkFailure(index);
    }
  }

  #checkFailure({ id, fields }: StoredIndex): void {
    const during = this.#states.filter(({ indexes }) => indexes.some((index) => index.id === id));
    const hadDuplicate = during.some(({ users }) => duplicateIn(users, fields) !== undefined);
    this.expect(hadDuplicate, () => `the build of the index on ${fields} failed without a duplicate`);
    this.#failed();
  }
}

/** Evaluates a query on the records alone. */
function select({ users }: CollectionState, query: Query): [string, User][] {
  const { range, reverse, limit } = query;
  const found = [...users]
    .filter(([, user]) => matches(user, query))
    .sort(([aId, a], [bId, b]) => (range && a.score - b.score) || (aId < bId ? -1 : 1));
  return (reverse ? found.reverse() : found).slice(0, limit || found.length);
}

function matches(user: User | undefined, { where, range }: Query): boolean {
  if (user === undefined || (range && (user.score < range.start || user.score >= range.end))) return false;
  return 'team' in where ? user.team === where.team : user.tags.includes(where.tags);
}

function matchingThroughout(states: readonly CollectionState[], query: Query): string[] {
  return [...states[0]!.users.keys()].filter((id) => states.every(({ users }) => matches(users.get(id), query)));
}

function describe(records: Iterable<readonly [string, User]>): string {
  return Array.from(records, ([id, { stamp }]) => `${id}=${stamp}`).join();
}

function stampOf(change: KeyChange | undefined): string | undefined {
  return change?.value === undefined ? undefined : (JSON.parse(change.value) as User).stamp;
}

function indexOn({ indexes }: CollectionState, fields: readonly string[]): StoredIndex | undefined {
  return indexes.find((index) => index.fields.join() === fields.join());
}

function isReady(state: CollectionState, fields: readonly string[]): boolean {
  return indexOn(state, fields)?.state === 'ready';
}
