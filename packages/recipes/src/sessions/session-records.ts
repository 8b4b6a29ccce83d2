/**
 * Stores web sessions as keys with a TTL. They share leases: 100,000 sessions need about 100.
 *
 * | key | value |
 * |---|---|
 * | `session/ID` | the session as JSON with its deadline, or the tombstone `null` after a logout |
 * | `session-user/USER/ID` | the session's generation if it has one, or `ended` after `endSessionsOf`; expires with the session |
 *
 * A request that started before a logout may store its session afterwards. Every write therefore
 * checks for the tombstone and for `ended`.
 *
 * The deadline decides when a session expires, or the lease if an earlier release wrote it last. The
 * date in its stored cookie can be earlier: `touch` skips some writes, and releases before 0.12.0
 * renewed only the lease. A past date therefore destroys a session only if the application assigned it.
 */
import { inspect } from 'node:util';
import {
  type CallOptions,
  type Compare,
  compare,
  type KeyValue,
  KvError,
  type Limits,
  op,
  type RequestOp,
  type ValueSpace,
} from '@quorate/client';
import {
  callNames,
  checkTtl,
  jsonCodec,
  limitNames,
  type OptionTable,
  pagesOf,
  parseOptions,
  putMany,
  readValue,
  spanOf,
  valuesOnly,
  warnOfMilliseconds,
  within,
  withTtlLeases,
} from '@quorate/client/internal';
import { checkSpace } from '../shared/check-space.ts';
import { isExpired } from '../shared/deadline.ts';
import { deletePrefix } from '../shared/delete-prefix.ts';
import { ttlMax } from '../shared/lease-ttl.ts';
import { expiryMsOf, isRenewedByResponse, maxAgeOf, settingsOf, type WithCookie } from './session-cookie.ts';

/** Identifies a user. A number is the same user as its decimal text. */
export type UserId = string | number;

/** Options of a session store. */
// biome-ignore lint/suspicious/noExplicitAny: applications declare the fields of their sessions.
export interface SessionStoreOptions<Session = any> extends Pick<CallOptions, 'retry' | 'timeoutMs'> {
  /**
   * Idle timeout in seconds for sessions whose cookie has no `maxAge`. Default: 86,400 (one day).
   */
  readonly ttl?: number;
  /**
   * Returns the logged-in user, so that `endSessionsOf` finds the session. Return undefined, null
   * or '' for an anonymous visitor.
   */
  readonly userOf?: (session: Session) => UserId | null | undefined;
}

type TxnRequest = Parameters<typeof op.txn>[0];

/** The expiry that a `set` or `touch` gives a session. */
interface Write {
  /** Seconds until the session expires, or 0 or less if the date of its cookie has passed. */
  readonly ttl: number;
  /** The TTL plus the time for which `touch` may skip its write. */
  readonly leaseTtl: number;
  /** Unix time at which the cookie or the idle timeout expires. */
  readonly dueMs: number;
  /** `dueMs` plus the time for which `touch` may skip its write. */
  readonly deadlineMs: number;
  readonly settings: string;
  readonly atMs: number;
}

const optionNames: OptionTable<SessionStoreOptions> = {
  ttl: 'number',
  userOf: 'callback',
  retry: callNames.retry,
  timeoutMs: callNames.timeoutMs,
};
const prefix = 'session/';
const userPrefix = 'session-user/';
const tombstone = 'null';
const tombstoneBytes = Buffer.from(tombstone);
const tombstoneTtl = 86_400;
const ended = 'ended';
const ttlDefault = 86_400;
/**
 * `touch` skips the write within this fraction of the TTL, so sessions are kept that much longer.
 */
const touchSlack = 0.05;
const lastWritesMax = 10_000;
/** Bounds the retries of a conditional write. Concurrent calls of one method do not exhaust them. */
const attemptsMax = 20;
const pageKeys = 1_000;

/** Holds the generation of a session of `@fastify/session` 11.2, which keeps its store id when it is regenerated. */
const metadataKey = '__fastifySessionMetadata';

interface WithMetadata {
  readonly [metadataKey]?: { readonly generation?: string };
}

/** The four whitespace characters of JSON, as the base-4 digits of a session's trailer. */
const trailerDigits = ' \t\n\r';
const deadlineDigits = 24;
const leaseDigits = 32;
const trailerLength = deadlineDigits + leaseDigits;

export class SessionRecords {
  readonly #db: ValueSpace;
  readonly #ttl: number;
  readonly #call: CallOptions;
  readonly #userOf: SessionStoreOptions['userOf'];
  /** Ordered from oldest to newest. */
  readonly #lastWrites = new Map<string, Write>();
  /** The `maxAge` with which a request's session object was loaded or last saved. */
  readonly #knownMaxAges = new WeakMap<WithCookie, { readonly maxAge: number | undefined }>();

  constructor(db: ValueSpace, options: SessionStoreOptions = {}) {
    checkSpace('a session store', db);
    const { ttl = ttlDefault, userOf, ...call } = parseOptions('a session store', options, optionNames);
    checkTtl(ttl);
    warnOfMilliseconds('a session store', ttl);
    if (userOf !== undefined && typeof userOf !== 'function')
      throw new TypeError(`userOf must be a function that returns the user of a session, not ${inspect(userOf)}`);
    this.#db = db;
    this.#ttl = ttl;
    this.#call = call;
    this.#userOf = userOf;
  }

  async get<Session extends WithCookie>(id: string): Promise<Session | undefined> {
    const stored = await this.#read(id);
    const session = stored && sessionOf<Session>(stored);
    const last = this.#lastWrites.get(id);
    // The last write of this process no longer counts if another has changed the cookie, or stored an earlier date.
    if (
      session &&
      last &&
      (last.settings !== settingsOf(session) || (deadlineOf(stored!) ?? last.deadlineMs) < last.deadlineMs)
    )
      this.#lastWrites.delete(id);
    return session;
  }

  /** Notes the `maxAge` of a request's session, so that `touch` can tell if the request changed it. */
  track(session: WithCookie): void {
    this.#knownMaxAges.set(session, { maxAge: maxAgeOf(session) });
  }

  /** Stores a session, unless it was destroyed. */
  async set(id: string, session: WithCookie): Promise<void> {
    if (this.#knownMaxAges.has(session)) this.track(session);
    const write = this.#writeOf(session);
    if (write.ttl <= 0) return this.#setPastDue(id, session);
    const key = prefix + id;
    const userKey = this.#userKeyOf(id, session);
    // The request may keep changing its session while the lease is granted.
    const text = JSON.stringify(session);
    const indexed = generationOf(session, '');
    // Comparing the value of a missing key is false, so the write goes into the failure branch.
    const isDestroyed = [compare.value(key, '=', tombstone)];
    await this.#txn(key, write.leaseTtl, false, (lease) => {
      const put = op.put(key, withDeadline(text, write.deadlineMs, lease), { lease });
      if (userKey === undefined) return { compare: isDestroyed, failure: [put] };
      const isEnded = [compare.value(userKey, '=', ended)];
      const puts = [put, op.put(userKey, indexed, { lease })];
      return { compare: isDestroyed, failure: [op.txn({ compare: isEnded, failure: puts })] };
    });
    this.#recordWrite(id, write);
  }

  /** Replaces a session if it exists and has this generation. Returns whether it did. */
  async compareAndSet(id: string, generation: string, session: WithCookie): Promise<boolean> {
    const { ttl, leaseTtl, deadlineMs } = this.#writeOf(session);
    const [key, text, expiryMs] = [prefix + id, withGenerationFirst(session), expiryMsOf(session)];
    const userKey = this.#userKeyOf(id, session);
    const indexed = generationOf(session, '');
    const puts = (lease: bigint): RequestOp[] => [
      op.put(key, withDeadline(text, deadlineMs, lease), { lease }),
      ...(userKey === undefined ? [] : [op.put(userKey, indexed, { lease })]),
    ];
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const stored = await this.#read(id);
      if (stored === undefined) return false;
      // A transaction that was resent may have conflicted with itself.
      if (attempt > 0 && jsonOf(stored) === text) return true;
      const fields = sessionOf(stored);
      if (generationOf(fields, id) !== generation) return false;
      const guards = hasGeneration(stored, generation);
      // As in `set`, a past date ends the session only if the application assigned it.
      const pastDue = (): TxnRequest =>
        expiryMsOf(fields) === expiryMs
          ? keepingExpiry(stored, text, guards)
          : { compare: guards, success: [op.delete(key)] };
      const isWritten =
        ttl > 0
          ? await this.#txn(key, leaseTtl, true, (lease) => ({ compare: guards, success: puts(lease) }))
          : (await this.#db.kv.txn(pastDue(), this.#call)).succeeded;
      if (isWritten) return true;
    }
    throw conflictError();
  }

  /**
   * Stores the cookie of a session and resets its TTL, unless it has expired. The other fields stay
   * as they are stored, because a concurrent request may have changed them.
   */
  async touch(id: string, session: WithCookie): Promise<void> {
    const write = this.#writeOf(session);
    const maxAge = maxAgeOf(session);
    // With a positive `maxAge`, only this response is late, and other requests may have renewed the session.
    if (write.ttl <= 0) return (maxAge ?? 1) > 0 ? undefined : this.delete(id);
    if (isRedundant(write, this.#lastWrites.get(id))) return;
    const userKey = this.#userKeyOf(id, session);
    const indexed = generationOf(session, '');
    const cookie: unknown = JSON.parse(JSON.stringify(session.cookie));
    const stored = await this.#read(id);
    if (stored === undefined) return;
    const fields = sessionOf(stored);
    // A concurrent request has changed `maxAge`, as for "remember me", and this one has not.
    const known = this.#knownMaxAges.get(session);
    if (known !== undefined && known.maxAge === maxAge && maxAgeOf(fields) !== maxAge) return;
    const text = JSON.stringify({ ...fields, cookie });
    await withTtlLeases(this.#db, { ttls: [write.leaseTtl], keys: [stored.key] }, this.#call, async (leases) => {
      const lease = leases.get(write.leaseTtl)!;
      let [current, json] = [stored, text];
      for (let attempt = 0; attempt < attemptsMax; attempt++) {
        const request = {
          compare: [compare.modRevision(stored.key, '=', current.modRevision)],
          success: [
            op.put(stored.key, withDeadline(json, write.deadlineMs, lease), { lease }),
            ...(userKey === undefined ? [] : [op.put(userKey, indexed, { lease })]),
          ],
        };
        if ((await this.#db.kv.txn(request, this.#call)).succeeded) {
          this.#recordWrite(id, write);
          return true;
        }
        const newer = await this.#read(id);
        // The conflicting write may be an earlier attempt of a resent transaction, which needs the lease.
        if (newer === undefined || (deadlineOf(newer) ?? 0) >= write.dueMs) return this.#call.retry === 'always';
        // A write since the read has stored a cookie that is as recent as this one.
        [current, json] = [newer, jsonOf(newer)];
      }
      // Each conflict was a write of another request, which has renewed the session.
      return this.#call.retry === 'always';
    });
  }

  /** Replaces a session with a tombstone. */
  async delete(id: string): Promise<void> {
    this.#lastWrites.delete(id);
    const key = prefix + id;
    try {
      await this.#txn(key, tombstoneTtl, true, (lease) => ({
        compare: [compare.value(key, '!=', tombstone)],
        success: [op.put(key, tombstone, { lease })],
      }));
    } catch (error) {
      if (!(error instanceof KvError && error.code === 'noSpace')) throw error;
      // A full store still accepts deletes, and it rejects the write of a request in flight too.
      await this.#db.json.delete(key, this.#call);
    }
  }

  /** Destroys the stored sessions of a user. Returns the number of those that had not expired. */
  async endSessionsOf(user: UserId, options: Limits = {}): Promise<number> {
    if (this.#userOf === undefined)
      throw new TypeError('endSessionsOf needs the option userOf, which returns the user of a session');
    const userKeys = userKeyPrefix(user);
    const limits = parseOptions('endSessionsOf', options, limitNames);
    let count = 0;
    await within(this.#db, limits, (signal) => {
      const call = { ...this.#call, signal };
      return putMany(this.#db.text.scan(userKeys, call), async ([userKey, state]) => {
        if (state === ended) return;
        const key = prefix + userKey.slice(userKeys.length);
        // A separate read, because the cluster would store a `prevKv` for the retries of the write.
        const { kvs } = await this.#db.kv.get(key, undefined, valuesOnly(call));
        if (kvs.some((stored) => this.#wasPassedOn(stored, state, userKey))) return;
        const deleteSession = op.txn({ compare: [compare.value(key, '!=', tombstone)], success: [op.delete(key)] });
        const success = [deleteSession, op.put(userKey, ended, { ignoreLease: true })];
        const { responses } = await this.#db.kv.txn({ compare: [compare.version(userKey, '>', 0)], success }, call);
        if (responses[0]?.responseTxn?.succeeded && kvs.every((stored) => this.#isLive(stored))) count += 1;
      });
    });
    return count;
  }

  async all<Session extends WithCookie>(): Promise<Map<string, Session>> {
    const sessions = new Map<string, Session>();
    for await (const stored of this.#scan())
      sessions.set(stored.key.toString().slice(prefix.length), sessionOf<Session>(stored));
    return sessions;
  }

  async count(): Promise<number> {
    let count = 0;
    for await (const _ of this.#scan()) count += 1;
    return count;
  }

  async clear(): Promise<void> {
    this.#lastWrites.clear();
    await deletePrefix(this.#db, prefix, this.#call);
    if (this.#userOf !== undefined) await deletePrefix(this.#db, userPrefix, this.#call);
  }

  /** Returns the key of a session, unless it was destroyed or has expired. */
  async #read(id: string): Promise<KeyValue | undefined> {
    const { kvs } = await this.#db.kv.get(prefix + id, undefined, valuesOnly(this.#call));
    return kvs.find((stored) => this.#isLive(stored));
  }

  async *#scan(): AsyncGenerator<KeyValue, void, undefined> {
    for await (const { kvs } of pagesOf(this.#db, { span: spanOf(prefix), revision: 0, pageKeys }, this.#call))
      yield* kvs.filter((stored) => this.#isLive(stored));
  }

  #isLive(stored: KeyValue): boolean {
    return !stored.value.equals(tombstoneBytes) && !isExpired(this.#db.clock, deadlineOf(stored));
  }

  /**
   * Handles a `set` whose cookie date has passed. Unless the application assigned that date, the
   * session keeps its deadline and lease, so the write neither ends, extends nor revives it. The next
   * `touch` indexes its user.
   */
  async #setPastDue(id: string, session: WithCookie): Promise<void> {
    const [text, expiryMs] = [JSON.stringify(session), expiryMsOf(session)];
    const isRenewed = isRenewedByResponse(session);
    let stored = await this.#read(id);
    if (!isRenewed && (stored === undefined || expiryMsOf(sessionOf(stored)) !== expiryMs)) return this.delete(id);
    this.#lastWrites.delete(id);
    for (let attempt = 0; stored !== undefined; attempt++) {
      if (attempt === attemptsMax) throw conflictError();
      const request = keepingExpiry(stored, text, [compare.value(stored.key, '!=', tombstone)]);
      if ((await this.#db.kv.txn(request, this.#call)).succeeded) return;
      stored = await this.#read(id);
    }
  }

  /**
   * Runs a transaction under a lease of `ttl` seconds. `writesOn` is the outcome of the comparison
   * whose branch uses the lease. Returns whether that branch ran.
   */
  async #txn(key: string, ttl: number, writesOn: boolean, request: (lease: bigint) => TxnRequest): Promise<boolean> {
    let isWritten = false;
    await withTtlLeases(this.#db, { ttls: [ttl], keys: [key] }, this.#call, async (leases) => {
      const { succeeded } = await this.#db.kv.txn(request(leases.get(ttl)!), this.#call);
      isWritten = succeeded === writesOn;
      // A resent transaction may have failed on its own first attempt, whose key needs the lease.
      return isWritten || (writesOn && this.#call.retry === 'always');
    });
    return isWritten;
  }

  /** Returns undefined for an anonymous session. */
  #userKeyOf(id: string, session: WithCookie): string | undefined {
    const user = this.#userOf?.(session) ?? '';
    return user === '' ? undefined : userKeyPrefix(user) + id;
  }

  /** Whether a session was regenerated since `userKey` recorded its `generation`, and now has another user. */
  #wasPassedOn(stored: KeyValue, generation: string, userKey: string): boolean {
    if (generation === '' || !this.#isLive(stored)) return false;
    const id = stored.key.toString().slice(prefix.length);
    try {
      const fields = sessionOf(stored);
      if (generationOf(fields, generation) === generation) return false;
      // `userOf` may turn a missing user into text.
      const anonymousKey = this.#storedUserKeyOf(id, { cookie: fields.cookie });
      return ![undefined, anonymousKey, userKey].includes(this.#storedUserKeyOf(id, fields));
    } catch {
      // Ending a session that cannot be parsed is the safe choice.
      return false;
    }
  }

  /** Returns undefined if `userOf` fails on the stored fields. It can use the method `get`, which JSON has lost. */
  #storedUserKeyOf(id: string, fields: WithCookie): string | undefined {
    try {
      return this.#userKeyOf(id, Object.setPrototypeOf(fields, { get: (name: string) => Reflect.get(fields, name) }));
    } catch {
      return undefined;
    }
  }

  #writeOf(session: WithCookie): Write {
    const expiryMs = expiryMsOf(session);
    // Cookies are dated by `Date`, and deadlines by the client's clock, which tests can replace.
    const leftMs = expiryMs === undefined ? this.#ttl * 1_000 : expiryMs - Date.now();
    const atMs = this.#db.clock.wallMs();
    // Rounds to whole seconds, so that sessions with the same `maxAge` get the same TTL.
    const ttl = expiryMs === undefined ? this.#ttl : Math.ceil(leftMs / 1_000);
    const slack = touchSlack * Math.max(ttl, maxAgeOf(session) ?? 0);
    const leaseTtl = Math.min(ttl + slack, ttlMax);
    const after = (ms: number): number => Math.ceil(atMs + Math.min(ms, ttlMax * 1_000));
    const [dueMs, deadlineMs] = [after(leftMs), after(leftMs + slack * 1_000)];
    return { ttl, leaseTtl, dueMs, deadlineMs, settings: settingsOf(session), atMs };
  }

  #recordWrite(id: string, write: Write): void {
    this.#lastWrites.delete(id);
    this.#lastWrites.set(id, write);
    if (this.#lastWrites.size <= lastWritesMax) return;
    const [oldest] = this.#lastWrites.keys();
    this.#lastWrites.delete(oldest!);
  }
}

function sessionOf<Session extends WithCookie = WithCookie>(stored: KeyValue): Session {
  return readValue(jsonCodec, stored) as Session;
}

/**
 * Returns the value to store under `lease`. The deadline is a trailer of whitespace, so that the value
 * remains the session's JSON. A stored session may have been renewed by an earlier release, which
 * moved it to another lease, so the trailer also names the lease to which the deadline applies.
 */
function withDeadline(json: string, deadlineMs: number | undefined, lease: bigint): string {
  if (deadlineMs === undefined) return json;
  return json + encodeDigits(deadlineMs, deadlineDigits) + encodeLease(lease);
}

/** Returns undefined if an earlier release has written or renewed the session. */
function deadlineOf({ value, lease }: KeyValue): number | undefined {
  const trailer = value.toString('latin1', Math.max(0, value.length - trailerLength));
  if (trailer.slice(deadlineDigits) !== encodeLease(lease)) return undefined;
  let deadlineMs = 0;
  for (let i = 0; i < deadlineDigits; i++) deadlineMs = deadlineMs * 4 + trailerDigits.indexOf(trailer[i]!);
  return deadlineMs;
}

/** Returns a stored value without its trailer. */
function jsonOf({ value }: KeyValue): string {
  return value.toString().trimEnd();
}

function encodeLease(lease: bigint): string {
  return encodeDigits(BigInt.asUintN(64, lease), leaseDigits);
}

function encodeDigits(number: number | bigint, length: number): string {
  let text = '';
  for (const digit of number.toString(4)) text += trailerDigits[Number(digit)];
  return text.padStart(length, trailerDigits[0]);
}

/**
 * Returns the JSON of a session, starting with its generation, so that a transaction can compare that
 * alone, and the concurrent requests of one session do not conflict.
 */
function withGenerationFirst(session: object): string {
  const { [metadataKey]: metadata, ...fields } = session as WithMetadata;
  if (metadata === undefined) return JSON.stringify(session);
  // An object would list integer keys first.
  return `{"${metadataKey}":${JSON.stringify(metadata)},${JSON.stringify(fields).slice(1)}`;
}

/** The generation of a session that an earlier version stored is its id. */
function generationOf(session: object, id: string): string {
  return (session as WithMetadata)[metadataKey]?.generation ?? id;
}

/** Returns comparisons that fail once a session that was read no longer has this generation. */
function hasGeneration({ key, value, modRevision }: KeyValue, generation: string): Compare[] {
  const start = `{"${metadataKey}":{"generation":${JSON.stringify(generation)}`;
  if (!value.toString().startsWith(start)) return [compare.modRevision(key, '=', modRevision)];
  // The next character is a comma or a closing brace, which both sort before a tilde.
  return [compare.value(key, '>', start), compare.value(key, '<', `${start}~`)];
}

/** Returns a transaction that replaces the JSON of a session, and fails if it has moved to another lease. */
function keepingExpiry(stored: KeyValue, json: string, guards: readonly Compare[]): TxnRequest {
  const { key, lease } = stored;
  return {
    compare: [...guards, compare.lease(key, '=', lease)],
    success: [op.put(key, withDeadline(json, deadlineOf(stored), lease), { ignoreLease: true })],
  };
}

function conflictError(): Error {
  return new Error(`a session was not stored, because it changed concurrently in ${attemptsMax} attempts`);
}

/** Returns true if the last write has the same effect, except for the slack of its deadline. */
function isRedundant({ ttl, settings, atMs, dueMs }: Write, last: Write | undefined): boolean {
  if (last?.ttl !== ttl || last.settings !== settings) return false;
  return dueMs <= last.deadlineMs && Math.abs(atMs - last.atMs) < ttl * touchSlack * 1_000;
}

/** Throws TypeError for an invalid user id: all objects, for example, would map to one user. */
function userKeyPrefix(user: unknown): string {
  if ((typeof user === 'string' && user !== '') || Number.isFinite(user))
    return `${userPrefix}${encodeURIComponent(Buffer.from(String(user)).toString())}/`;
  throw new TypeError(`a user must be text or a number, not ${inspect(user)}`);
}
