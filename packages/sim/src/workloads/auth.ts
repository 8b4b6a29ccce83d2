/**
 * Enables authentication, then creates users, lets them send permitted and forbidden requests to
 * any member, and withdraws their access while they write and watch. No forbidden request may
 * succeed, no permitted one may be denied, and a withdrawal must hold from its revision on.
 */
import { compare, op } from '@quorate/client';
import { valuesOnlyHeader } from '@quorate/client/internal';
import {
  type MethodInfo,
  Permission,
  PermissionType,
  type RequestOp,
  type ResponseHeader,
  services,
  type TxnRequest,
  WatchCreateRequest,
} from '@quorate/proto';
import type { Metadata } from '@quorate/rpc';
import { chance, pick } from '../cluster/random.ts';
import { isAmbiguous, type Result } from '../cluster/requests.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import { BaseWorkload, launch } from './base-workload.ts';
import type { WorkloadType } from './workload.ts';

type AnyResult = Result<{ readonly header?: ResponseHeader | undefined }>;

interface User {
  /** Also the name of its role, and its password. */
  readonly name: string;
  readonly canRead: boolean;
  readonly canWrite: boolean;
  /** The keys that its permission covers. */
  readonly range: { readonly key: Buffer; readonly rangeEnd: Buffer };
  metadata: Metadata;
}

/** A request, and whether its user may send it. */
interface Attempt {
  readonly what: string;
  readonly isPermitted: boolean;
  readonly send: () => Promise<AnyResult>;
}

const auth = services.auth.methods;
const kv = services.kv.methods;
const anonymous: Metadata = { get: () => undefined };
/** Errors with which a retried change reports that an earlier attempt succeeded. */
const alreadyDone = /Already|NotFound|NotGranted/;

export const authWorkload: WorkloadType = {
  name: 'auth',
  start: (context) => launch(Users, context),
};

class Users extends BaseWorkload {
  /** Users whose access was withdrawn. */
  readonly #former: User[] = [];
  readonly #lostToken = this.sometimes('auth: a member rejects a token', 3);
  readonly #racedWithdrawal = this.sometimes('auth: a write succeeds while its access is being withdrawn', 10);
  #hosts: readonly SimMember[] = this.context.cluster.members;
  #userCount = 0;
  /** Number of former users at which the workload ends. */
  #target = Number.POSITIVE_INFINITY;
  /** Requests about users wait until every member has reported once that it supports them. */
  #isSupported = false;
  #isDone = false;

  override healed(members: readonly SimMember[]): void {
    this.#hosts = members;
    this.#target = this.#former.length + 1;
  }

  waitingFor(): string | undefined {
    return this.#isDone || !this.#isSupported ? undefined : 'users to be served';
  }

  override stop(): void {
    this.#isSupported = true;
  }

  /** Checks that restarts and snapshots have not restored any access. */
  async check(): Promise<string[]> {
    this.#hosts = this.context.cluster.members;
    for (const user of this.#former.slice(-4)) {
      await this.#logIn(user);
      await this.#expectLockedOut(user);
    }
    return [];
  }

  async run(): Promise<void> {
    await this.#change(auth.userAdd, { name: 'root', password: 'root' });
    this.#isSupported = true;
    await this.#change(auth.userGrantRole, { user: 'root', role: 'root' });
    await this.#change(auth.authEnable, {});
    const lives = async (): Promise<void> => {
      while (this.#former.length < this.#target) {
        await this.#live(`u${this.#userCount++}`);
        await this.context.scheduler.sleep(this.context.random.below(1_500));
      }
    };
    await Promise.all([lives(), lives()]);
    this.#isDone = true;
  }

  /** Takes a user from creation to the loss of its access. */
  async #live(name: string): Promise<void> {
    const { cluster, scheduler, random, tally } = this.context;
    const user = await this.#create(name);
    if (user === undefined) return;
    for (let i = 0; i < 8; i++) {
      if (user.metadata === anonymous) await this.#logIn(user);
      const { what, isPermitted, send } = pick(random, this.#attempts(user));
      const { error } = await cluster.within(1_000, send());
      if (error === undefined && !isPermitted) throw new Error(`${name} was allowed ${what}`);
      if (error === 'permissionDenied' && isPermitted) throw new Error(`${name} was denied ${what}`);
      if (error === 'invalidAuthToken') user.metadata = anonymous;
      this.#lostToken(error === 'invalidAuthToken');
      tally('permission checks');
    }
    const revisions: number[] = [];
    const cancelWatch = this.#watch(user, revisions);
    await scheduler.sleep(random.below(20));
    const writes = [0, 1, 2].map(async () => {
      await scheduler.sleep(random.below(60) / 10);
      const { response } = await this.#send(kv.put, { key: user.range.key }, user.metadata);
      this.#racedWithdrawal(response !== undefined);
      if (response !== undefined) revisions.push(response.header!.revision);
    });
    const { revision, cancelsWatches } = await this.#withdraw(user);
    if (!cancelsWatches) cancelWatch();
    for (const host of this.#hosts) cluster.spawn(this.#expectNoValue(user, host));
    await this.#change(kv.put, { key: user.range.key });
    await this.#expectLockedOut(user);
    await cluster.within(1_000, Promise.all(writes));
    cancelWatch();
    const late = revisions.find((one) => one > revision);
    if (late !== undefined)
      throw new Error(`${name} wrote or watched revision ${late} after losing access at ${revision}`);
    this.#former.push(user);
  }

  /** Returns undefined if a delayed attempt could still grant access after it was withdrawn. */
  async #create(name: string): Promise<User | undefined> {
    const { READ, WRITE, READWRITE } = PermissionType;
    const permType = pick(this.context.random, [READ, WRITE, READWRITE, READWRITE]);
    const range = { key: Buffer.from(`auth/${name}/`), rangeEnd: Buffer.from(`auth/${name}0`) };
    const steps = [
      () => this.#send(auth.userAdd, { name, password: name }),
      () => this.#send(auth.roleAdd, { name }),
      () => this.#send(auth.roleGrantPermission, { name, perm: Permission.create({ permType, ...range }) }),
      () => this.#send(auth.userGrantRole, { user: name, role: name }),
    ];
    for (const step of steps)
      if ((await this.context.cluster.within<AnyResult>(1_000, step())).error !== undefined) return undefined;
    return { name, range, canRead: permType !== WRITE, canWrite: permType !== READ, metadata: anonymous };
  }

  async #logIn(user: User): Promise<void> {
    const { name } = user;
    const isWrong = chance(this.context.random, 10);
    const sent = this.#send(auth.authenticate, { name, password: isWrong ? 'wrong' : name }, anonymous);
    const { response } = await this.context.cluster.within(1_000, sent);
    if (response === undefined) return;
    if (isWrong) throw new Error(`${name} logged in with the wrong password`);
    user.metadata = { get: (field) => (field === 'token' ? response.token : undefined) };
  }

  #attempts({ range, metadata, canRead, canWrite }: User): Attempt[] {
    const { key } = range;
    const other = Buffer.from('auth/other');
    const attempt = <Request>(
      what: string,
      isPermitted: boolean,
      method: MethodInfo<Request, NonNullable<AnyResult['response']>, false, false>,
      request: Partial<Request>,
      as = metadata,
    ): Attempt => ({ what, isPermitted: isPermitted && as !== anonymous, send: () => this.#send(method, request, as) });
    const nested = (inner: RequestOp): Partial<TxnRequest> => {
      const branch = (): string => pick(this.context.random, ['success', 'failure']);
      return { [branch()]: [op.txn({ [branch()]: [inner] })] };
    };
    return [
      attempt('a put', canWrite, kv.put, { key }),
      attempt('a range', canRead, kv.range, range),
      attempt('a delete', canWrite, kv.deleteRange, range),
      attempt('a put with the previous value', canRead && canWrite, kv.put, { key, prevKv: true }),
      attempt('a delete with the previous values', canRead && canWrite, kv.deleteRange, { key, prevKv: true }),
      attempt('a nested put', canWrite, kv.txn, nested(op.put(key, ''))),
      attempt('a nested range', canRead, kv.txn, nested(op.get(key, { prefix: true }))),
      // Without the put it would be serializable, and a lagging member may not know of any users.
      attempt('a comparison', canRead && canWrite, kv.txn, {
        compare: [compare.version(key, '=', 0)],
        success: [op.put(key, '')],
      }),
      attempt('a put of another key', false, kv.put, { key: other }),
      attempt('a range beyond its keys', false, kv.range, { key, rangeEnd: Buffer.from('auth0') }),
      attempt('a range without an end', false, kv.range, { key, rangeEnd: Buffer.of(0) }),
      attempt('a nested delete of another key', false, kv.txn, nested(op.delete(other))),
      attempt('to add a role', false, auth.roleAdd, { name: 'other' }),
      attempt('a put without a token', false, kv.put, { key }, anonymous),
      attempt('a range without a token', false, kv.range, range, anonymous),
    ];
  }

  /** Collects the revisions that the user sees through a watch. */
  #watch({ name, range, metadata, canRead }: User, revisions: number[]): () => void {
    const { cluster, scheduler } = this.context;
    const request = { createRequest: WatchCreateRequest.create(range) };
    return cluster.requests.stream(this.#host(), services.watch.methods.watch, request, metadata, ({ response }) => {
      for (const event of response?.events ?? []) revisions.push(event.kv!.modRevision);
      if (!canRead && (response?.events.length ?? 0) > 0) scheduler.report(`${name} was allowed to watch`);
      return true;
    });
  }

  /**
   * Withdraws a user's access in one of five ways. Returns a revision by which that had happened.
   */
  async #withdraw({ name, range }: User): Promise<{ revision: number; cancelsWatches: boolean }> {
    const ways = [
      () => this.#change(auth.userChangePassword, { name, password: 'changed' }),
      () => this.#change(auth.roleRevokePermission, { role: name, ...range }),
      () => this.#change(auth.userRevokeRole, { name, role: name }),
      () => this.#change(auth.roleDelete, { role: name }),
      () => this.#change(auth.userDelete, { name }),
    ];
    const way = this.context.random.below(ways.length);
    return { revision: await ways[way]!(), cancelsWatches: way > 0 };
  }

  async #expectLockedOut({ name, range, metadata }: User): Promise<void> {
    const requests = [this.#send(kv.put, { key: range.key }, metadata), this.#send(kv.range, range, metadata)];
    for (const request of requests) {
      const { error } = await this.context.cluster.within<AnyResult>(1_000, request);
      if (error === undefined) throw new Error(`${name} was served after losing access`);
    }
  }

  /** Sends the kind of read that a read lease serves while other entries are pending. */
  async #expectNoValue({ name, range, metadata }: User, host: SimMember): Promise<void> {
    const valuesOnly: Metadata = { get: (field) => (field === valuesOnlyHeader ? 'true' : metadata.get(field)) };
    const { error } = await this.context.cluster.requests.send(host, kv.range, { key: range.key }, valuesOnly);
    if (error === undefined) throw new Error(`${name} read a value on ${host.name} after losing access`);
  }

  /** Retries an idempotent change as root. Returns a revision by which it was applied. */
  async #change<Request>(
    method: MethodInfo<Request, NonNullable<AnyResult['response']>, false, false>,
    request: Partial<Request>,
  ): Promise<number> {
    const { cluster, scheduler } = this.context;
    for (let mayBeDone = false; ; await scheduler.sleep(100)) {
      const { response, error } = await cluster.within(1_000, this.#send(method, request));
      if (error === undefined) return response.header?.revision ?? cluster.truth.lastRevision;
      if (alreadyDone.test(error) && !mayBeDone) throw new Error(`${method.path} failed with ${error}`);
      if (alreadyDone.test(error)) return cluster.truth.lastRevision;
      mayBeDone ||= isAmbiguous(error);
    }
  }

  #send<Request, Response>(
    method: MethodInfo<Request, Response, false, false>,
    request: Partial<Request>,
    metadata?: Metadata,
  ): Promise<Result<Response>> {
    return this.context.cluster.requests.send(this.#host(), method, request, metadata);
  }

  #host(): SimMember {
    return pick(this.context.random, this.#hosts);
  }
}
