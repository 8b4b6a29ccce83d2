/**
 * Runs the operations of a sequence against one server, tracks the state they depend on, and
 * records each response as text.
 */
import {
  AlarmRequest,
  AlarmResponse,
  type AnyMethod,
  CompactionRequest,
  DeleteRangeRequest,
  HashKVRequest,
  LeaseGrantRequest,
  type LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseLeasesRequest,
  type LeaseLeasesResponse,
  LeaseRevokeRequest,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  MemberListRequest,
  type MethodInfo,
  MoveLeaderRequest,
  PutRequest,
  type ResponseHeader,
  Status,
  StatusRequest,
  StatusResponse,
  services,
} from '@quorate/proto';
import { withEvenAlarms } from '../support/servers/paired-clusters.ts';
import {
  type LeaseRef,
  namedLeases,
  type Operation,
  type RevisionRef,
  type Sequence,
  unknownLease,
  unknownMember,
} from './operations.ts';
import { Recipes } from './recipes.ts';
import {
  bigTxnRequest,
  bytesOf,
  deleteRequest,
  type Meaning,
  putRequest,
  rangeRequest,
  txnRequest,
  watchRequest,
} from './requests.ts';
import { type Names, textOf } from './text.ts';
import type { VersionExceptions } from './version-exceptions.ts';
import { Journal, Watches } from './watches.ts';
import type { Connect, Wire, WireStream } from './wire.ts';

const kv = services.kv.methods;
const lease = services.lease.methods;
const maintenance = services.maintenance.methods;

/** A unary method. */
type Method<Req, Res> = MethodInfo<Req, Res, false, false>;
type ResponseCodec<Res> = Pick<MethodInfo<unknown, Res, false, false>, 'path' | 'response'>;

/** Makes a unary call. */
export type Call = <Req, Res>(method: Method<Req, Res>, request: Req) => Promise<Outcome<Res>>;

/** A response in both decoded and text form. */
interface Outcome<Res> {
  readonly code: number;
  readonly message: string;
  readonly response: Res | undefined;
  readonly text: string;
}

/** One server's output for a sequence: a line per operation and a line per watch response. */
export interface Transcript {
  readonly responses: readonly string[];
  readonly watched: readonly string[];
}

const allMethods: ReadonlyMap<string, AnyMethod> = new Map(
  Object.values(services).flatMap(({ methods }) =>
    Object.values<AnyMethod>(methods).map((method) => [method.path, method] as const),
  ),
);

export class ServerSide implements Meaning {
  readonly name: string;
  readonly #connect: () => Wire;
  readonly #wire: Wire;
  readonly #journal: Journal;
  readonly #watches: Watches;
  readonly #recipes: Recipes;
  readonly #exceptions: VersionExceptions;
  #names: Names;
  #start = 0;
  #current = 0;
  #compacted = 0;
  readonly #compactions = new Set<number>();
  #picked: bigint[] = [];
  #keepAlive: KeepAlive | undefined;
  /** Whether an alarm may be active. */
  #alarmed = false;

  private constructor(name: string, endpoint: string, connect: Connect, exceptions: VersionExceptions) {
    this.name = name;
    this.#connect = () => connect(endpoint);
    this.#exceptions = exceptions;
    const omitted = exceptions.unknownFields;
    this.#names = { memberId: 0n, clusterId: 0n, omitted, lease: (id) => this.#leaseName(id) };
    this.#wire = this.#connect();
    this.#journal = new Journal(this.#wire);
    this.#watches = new Watches(endpoint, this.#connect, this.#journal);
    this.#recipes = new Recipes((method, request) => this.#call(method, request), this);
  }

  static async open(
    name: string,
    endpoint: string,
    connect: Connect,
    exceptions: VersionExceptions,
  ): Promise<ServerSide> {
    const side = new ServerSide(name, endpoint, connect, exceptions);
    await side.#journal.ready();
    const { response } = await side.#call(maintenance.status, StatusRequest.create());
    const { memberId, clusterId } = response!.header!;
    side.#names = { ...side.#names, memberId, clusterId };
    return side;
  }

  /** The latest store revision seen in a response. */
  get current(): number {
    return this.#current;
  }

  close(): void {
    this.#watches.reset();
    this.#wire.close();
  }

  /** Removes all keys, leases, watches and alarms. */
  async clear(): Promise<void> {
    this.#watches.reset();
    this.#recipes.reset();
    this.#keepAlive?.close();
    this.#keepAlive = undefined;
    if (this.#alarmed) await this.#disarm();
    const { response, text } = await this.#call(lease.leaseLeases, LeaseLeasesRequest.create());
    if (response === undefined) throw new Error(`${this.name} failed to list leases: ${text}`);
    for (const { id } of response.leases) {
      await this.#call(lease.leaseRevoke, LeaseRevokeRequest.create({ id }));
    }
    this.#picked = [];
    const all = Buffer.from([0]);
    await this.#call(kv.deleteRange, DeleteRangeRequest.create({ key: all, rangeEnd: all }));
  }

  /**
   * Advances the store to `revision`, with one key and no earlier history. Call it after
   * {@link clear}. `revision` must be the next revision or more than two ahead.
   */
  async begin(revision: number): Promise<void> {
    if (this.#current < revision - 1) {
      while (this.#current < revision - 2) await this.#put('filler');
      await this.#call(kv.deleteRange, DeleteRangeRequest.create({ key: bytesOf('filler') }));
    }
    await this.#put('a');
    await this.#call(kv.compact, CompactionRequest.create({ revision, physical: true }));
    this.#start = revision;
    this.#compacted = revision;
    this.#compactions.add(revision);
    await this.#journal.reach(revision);
    this.#journal.forget(revision);
  }

  async play({ operations, waitsForEvents }: Sequence): Promise<Transcript> {
    const responses: string[] = [];
    for (const operation of operations) {
      if (operation === undefined) continue;
      const response = this.#cannedResponse(operation) ?? (await this.#play(operation));
      responses.push(this.#exceptions.normalize(operation, response));
      if (waitsForEvents) await this.#watches.settle(this.#current);
    }
    await this.#watches.settle(this.#current);
    await this.#watches.close();
    const watched = this.#watches.history(this.#names, waitsForEvents);
    return { responses, watched };
  }

  revision(ref: RevisionRef): number {
    switch (ref.at) {
      case 'none':
        return 0;
      case 'absolute':
        return ref.revision;
      case 'start':
        return this.#start + ref.plus;
      case 'compacted':
        return this.#compacted + ref.plus;
      default:
        return Math.max(this.#current + ref.plus, 1);
    }
  }

  lease(ref: LeaseRef): bigint {
    if (ref.of === 'none') return 0n;
    if (ref.of === 'named') return namedLeases[ref.index]!;
    const picked = ref.of === 'picked' ? this.#picked[ref.index % this.#picked.length] : undefined;
    return picked ?? unknownLease;
  }

  /** Returns a canned response if the operation must not be sent to this server. */
  #cannedResponse(operation: Operation): string | undefined {
    if (this.#exceptions.skips(operation)) return 'not asked';
    return this.name === 'etcd' ? this.#exceptions.cannedResponse(operation) : undefined;
  }

  #leaseName(id: bigint): string {
    const index = this.#picked.indexOf(id);
    return index < 0 ? String(id) : `picked ${index}`;
  }

  #member(who: 'own' | 'none' | 'unknown'): bigint {
    if (who === 'own') return this.#names.memberId;
    return who === 'none' ? 0n : unknownMember;
  }

  async #play(op: Operation): Promise<string> {
    switch (op.kind) {
      case 'range':
        return this.#text(kv.range, rangeRequest(op, this));
      case 'put':
        return this.#text(kv.put, putRequest(op, this));
      case 'delete':
        return this.#text(kv.deleteRange, deleteRequest(op));
      case 'txn':
        return this.#text(kv.txn, txnRequest(op, this));
      case 'big put':
        return this.#bigPut(op.valueBytes);
      case 'big txn':
        return this.#text(kv.txn, bigTxnRequest(op.opsCount, op.depth));
      case 'compact':
        return this.#compact(this.revision(op.revision), op.physical);
      case 'grant':
      case 'revoke':
      case 'keep alive':
      case 'time to live':
      case 'leases':
        return this.#playLease(op);
      case 'lock':
      case 'unlock':
      case 'campaign':
      case 'leader':
      case 'proclaim':
      case 'resign':
        return this.#recipes.play(op);
      case 'watch':
      case 'unwatch':
      case 'progress':
        return this.#playWatch(op);
      default:
        return this.#playOther(op);
    }
  }

  /**
   * Uses a separate connection, because the unread remainder of a rejected message blocks later
   * ones.
   */
  async #bigPut(valueBytes: number): Promise<string> {
    const wire = this.#connect();
    const request = PutRequest.create({ key: bytesOf('big'), value: Buffer.alloc(valueBytes, 'v') });
    const { text } = await this.#exchange(kv.put, PutRequest.encode(request), wire);
    wire.close();
    return text;
  }

  /**
   * Lets all watches catch up before compacting. Whether a lagging watch is canceled would depend
   * on timing.
   */
  async #compact(revision: number, physical: boolean): Promise<string> {
    await this.#watches.catchUp(this.#current);
    const { code, text } = await this.#call(kv.compact, CompactionRequest.create({ revision, physical }));
    if (code === Status.OK) {
      this.#compacted = revision;
      this.#compactions.add(revision);
    }
    return text;
  }

  async #playLease(
    op: Extract<Operation, { kind: 'grant' | 'revoke' | 'keep alive' | 'time to live' | 'leases' }>,
  ): Promise<string> {
    if (op.kind === 'leases') return this.#leases();
    const id = this.lease(op.lease);
    if (op.kind === 'revoke') return this.#text(lease.leaseRevoke, LeaseRevokeRequest.create({ id }));
    if (op.kind === 'keep alive') {
      this.#keepAlive ??= new KeepAlive(this.#wire);
      return this.#keepAlive.renew(id, this.#names);
    }
    if (op.kind === 'time to live') return this.#timeToLive(LeaseTimeToLiveRequest.create({ id, keys: op.keys }));
    const reported = await this.#call(lease.leaseGrant, LeaseGrantRequest.create({ id, ttl: op.ttl }));
    const granted = (reported.response as LeaseGrantResponse | undefined)?.id;
    if (id !== 0n || granted === undefined) return reported.text;
    this.#picked.push(granted);
    return reported.text.replace(String(granted), this.#leaseName(granted));
  }

  /**
   * Lists leases sorted by id. etcd sorts by remaining time, which ties for leases with equal TTLs.
   */
  async #leases(): Promise<string> {
    const reported = await this.#call(lease.leaseLeases, LeaseLeasesRequest.create());
    const ids =
      (reported.response as LeaseLeasesResponse | undefined)?.leases.map(({ id }) => this.#leaseName(id)) ?? [];
    return `${reported.text.replace(/leases: .*/, '')} ${ids.sort().join(' ')}`;
  }

  /**
   * Queries a lease's TTL and sorts its keys. The remaining TTL depends on the clock, so a
   * plausible value is replaced with the granted TTL.
   */
  async #timeToLive(request: LeaseTimeToLiveRequest): Promise<string> {
    const { response, text } = await this.#call(lease.leaseTimeToLive, request);
    if (response === undefined) return text;
    const { ttl, grantedTTL } = response;
    const shown = LeaseTimeToLiveResponse.create({
      ...response,
      ttl: ttl > 0 && ttl <= grantedTTL && ttl >= grantedTTL - 60 ? grantedTTL : ttl,
      keys: [...response.keys].sort(Buffer.compare),
    });
    return textOf(LeaseTimeToLiveResponse, shown, this.#names);
  }

  async #playWatch(op: Extract<Operation, { kind: 'watch' | 'unwatch' | 'progress' }>): Promise<string> {
    if (op.kind === 'watch') {
      if (!this.#exceptions.keepsDeletions && this.revision(op.start) === this.#compacted) return 'not asked';
      const revisions = { current: this.#current, compacted: this.#compacted };
      return this.#watches.create(op.stream, watchRequest(op, this), revisions, this.#names);
    }
    await this.#watches.catchUp(this.#current);
    return op.kind === 'unwatch'
      ? this.#watches.cancel(op.stream, op.watch, this.#names)
      : this.#watches.progress(op.stream, this.#current, this.#names);
  }

  async #playOther(
    op: Extract<
      Operation,
      { kind: 'hash' | 'status' | 'members' | 'alarm' | 'move leader' | 'malformed' | 'unknown method' }
    >,
  ): Promise<string> {
    switch (op.kind) {
      case 'hash':
        return this.#hash(this.revision(op.revision));
      case 'status':
        return this.#status();
      case 'members': {
        const { linearizable } = op;
        return this.#text(services.cluster.methods.memberList, MemberListRequest.create({ linearizable }));
      }
      case 'alarm':
        return this.#alarm(op.action, this.#member(op.member), op.alarm);
      case 'move leader':
        return this.#text(maintenance.moveLeader, MoveLeaderRequest.create({ targetID: this.#member(op.target) }));
      case 'malformed':
        return this.#malformed(op.method, bytesOf(op.bytes));
      default: {
        const { code, message } = await this.#wire.unary(op.path, Buffer.alloc(0));
        return `${code} ${message}`;
      }
    }
  }

  /**
   * Skips revisions that were the target of a compaction: etcd caches the hash from before the
   * compaction, and kvd does not.
   */
  async #hash(revision: number): Promise<string> {
    if (this.#compactions.has(revision)) return 'not asked';
    if (!this.#exceptions.keepsDeletions && this.#compacted > this.#start) return 'not asked';
    return this.#text(maintenance.hashKV, HashKVRequest.create({ revision }));
  }

  /** Returns the status with its errors sorted, because their order is unspecified. */
  async #status(): Promise<string> {
    const { response, text } = await this.#call(maintenance.status, StatusRequest.create());
    if (response === undefined) return text;
    const errors = response.errors
      .map((one) => withEvenAlarms(one).replace(String(this.#names.memberId), 'own'))
      .sort();
    return textOf(StatusResponse, StatusResponse.create({ ...response, errors }), this.#names);
  }

  /** Sends an alarm request and sorts the returned alarms, because their order is unspecified. */
  async #alarm(action: number, memberID: bigint, alarm: number): Promise<string> {
    this.#alarmed = true;
    const { text, response } = await this.#call(maintenance.alarm, AlarmRequest.create({ action, memberID, alarm }));
    if (response === undefined) return text;
    const alarms = [...response.alarms].sort((a, b) => Number(a.memberID - b.memberID) || a.alarm - b.alarm);
    return textOf(AlarmResponse, AlarmResponse.create({ ...response, alarms }), this.#names);
  }

  async #malformed(path: string, bytes: Buffer): Promise<string> {
    const method = allMethods.get(`/${path}`)!;
    const { text } = await this.#exchange(method, bytes);
    // The rest of the message depends on the server's protobuf library.
    return text.replace(/^(\d+ grpc: error unmarshalling request: ).*/, '$1…');
  }

  async #disarm(): Promise<void> {
    const { response } = await this.#call(maintenance.alarm, AlarmRequest.create());
    for (const { memberID, alarm } of response?.alarms ?? []) {
      await this.#call(maintenance.alarm, AlarmRequest.create({ action: 2, memberID, alarm }));
    }
    this.#alarmed = false;
  }

  async #put(key: string): Promise<void> {
    await this.#call(kv.put, PutRequest.create({ key: bytesOf(key) }));
  }

  async #text<Req, Res>(method: Method<Req, Res>, request: Req): Promise<string> {
    return (await this.#call(method, request)).text;
  }

  #call<Req, Res>(method: Method<Req, Res>, request: Req): Promise<Outcome<Res>> {
    return this.#exchange(method, method.request.encode(request));
  }

  async #exchange<Res>(method: ResponseCodec<Res>, bytes: Buffer, wire: Wire = this.#wire): Promise<Outcome<Res>> {
    const { code, message, body } = await wire.unary(method.path, bytes);
    if (body === undefined) return { code, message, response: undefined, text: `${code} ${message}` };
    const response = method.response.decode(body);
    const header = (response as { readonly header?: ResponseHeader }).header;
    this.#current = Math.max(this.#current, header?.revision ?? 0);
    const text = textOf(method.response, response, this.#names);
    // Detects fields that our codec does not know and bytes that it would encode differently.
    const isWhole = method.response.encode(response).equals(body);
    return { code, message, response, text: isWhole ? text : `${text} of bytes ${body.toString('hex')}` };
  }
}

/** A keepalive stream that receives one response per renewal, in order. */
class KeepAlive {
  readonly #stream: WireStream;
  #done: ((text: LeaseKeepAliveResponse | string) => void) | undefined;
  #ended: string | undefined;

  constructor(wire: Wire) {
    this.#stream = wire.stream(lease.leaseKeepAlive.path, {
      onMessage: (bytes) => this.#done?.(LeaseKeepAliveResponse.decode(bytes)),
      onEnd: ({ code, message }) => {
        this.#ended = `${code} ${message}`;
        this.#done?.(this.#ended);
      },
    });
  }

  async renew(id: bigint, names: Names): Promise<string> {
    if (this.#ended !== undefined) return this.#ended;
    const response = await new Promise<LeaseKeepAliveResponse | string>((done) => {
      this.#done = done;
      this.#stream.write(LeaseKeepAliveRequest.encode(LeaseKeepAliveRequest.create({ id })));
    });
    this.#done = undefined;
    return typeof response === 'string' ? response : textOf(LeaseKeepAliveResponse, response, names);
  }

  close(): void {
    this.#stream.end();
  }
}
