/**
 * A simulated watch client that moves between members, resuming at its next revision. It checks
 * each response against the reference history: events must be complete, in order and match the
 * watch, and progress notifications must not skip any.
 */
import type { Random } from '@quorate/base';
import type { Change } from '@quorate/mvcc';
import {
  type Event,
  EventEventType,
  KeyValue,
  WatchCreateRequest,
  WatchCreateRequestFilterType,
  WatchRequest,
  type WatchResponse,
  watchService,
} from '@quorate/proto';
import type { Member } from '@quorate/server';
import type { DirectCall } from '../cluster/direct-call.ts';
import { chance, pick } from '../cluster/random.ts';
import { rootMetadata } from '../cluster/requests.ts';
import type { SimMember } from '../cluster/sim-member.ts';
import type { MarkReached } from '../cluster/sometimes.ts';
import type { WorkloadContext, WorkloadType } from './workload.ts';

/** A watch stream to one member. */
interface Connection {
  readonly host: SimMember;
  readonly member: Member;
  readonly call: DirectCall<WatchRequest, WatchResponse>;
}

interface Shape {
  readonly key: string;
  /** Empty for a single key; `'\0'` for all keys from `key` on. */
  readonly end: string;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  readonly prevKv: boolean;
}

/** Base interval between checks that the member is still running. */
const tickMs = 400;
/** Maximum time for which a client stops reading. */
const readPauseMaxMs = 3_000;

export const watchWorkload: WorkloadType = {
  name: 'watches',
  start(context) {
    const { cluster, tally } = context;
    const { members, truth } = cluster;
    const clients = [1, 2, 3].map((i) => new WatchClient(`watcher ${i}`, context));
    for (const client of clients) client.start();
    let target = 0;
    const expectEvents = (hosts: readonly SimMember[]): void => {
      target = truth.lastRevision;
      for (const client of clients) client.calm(hosts);
    };
    return {
      healed: expectEvents,
      waitingFor: () =>
        clients.every((client) => client.hasSeen(target)) ? undefined : `watches to reach revision ${target}`,
      stop: () => expectEvents(members),
      async check() {
        target = truth.lastRevision;
        await cluster.waitFor(() => this.waitingFor?.());
        for (const client of clients) tally('watch events', client.eventCount);
        return [];
      },
    };
  },
};

class WatchClient {
  readonly #name: string;
  readonly #context: WorkloadContext;
  readonly #shape: Shape;
  readonly #compacted: MarkReached;
  readonly #caughtUp: MarkReached;
  readonly #progressed: MarkReached;
  #connection: Connection | undefined;
  /** The next expected revision; 0 starts at the revision at which the watch is created. */
  #next: number;
  #isCreated = false;
  #isCalm = false;
  /** The latest compaction that it has noticed. */
  #compactRevision = 0;
  /** The members that it may connect to. */
  #hosts: readonly SimMember[];
  eventCount = 0;

  constructor(name: string, context: WorkloadContext) {
    const { random } = context;
    const { members, sometimes } = context.cluster;
    this.#compacted = sometimes.declare('watches: a compaction cancels a watch', 10);
    this.#caughtUp = sometimes.declare('watches: a response has several revisions', 20);
    this.#progressed = sometimes.declare('watches: a progress notification advances a watch', 20);
    this.#name = name;
    this.#context = context;
    this.#hosts = members;
    this.#next = pick(random, [0, 1, 1 + random.below(100)]);
    const [key, end] = pick(random, [
      ['\0', '\0'],
      ['kv/', 'kv0'],
      ['kv/1', ''],
      ['lease/', '\0'],
    ] as const);
    const filter = random.below(6);
    this.#shape = { key, end, noPut: filter === 0, noDelete: filter === 1, prevKv: random.below(2) === 0 };
  }

  start(): void {
    const { scheduler, random } = this.#context;
    scheduler.after(random.below(tickMs), () => this.#tick());
  }

  /** From now on, keeps reading and stays on one of `hosts`. */
  calm(hosts: readonly SimMember[]): void {
    this.#isCalm = true;
    this.#hosts = hosts;
    if (this.#connection !== undefined && !hosts.includes(this.#connection.host)) this.#disconnect();
  }

  /** Whether the client has received all its events up to `revision`. */
  hasSeen(revision: number): boolean {
    return this.#next > 0 && this.#due(revision).length === 0;
  }

  #tick(): void {
    const { scheduler, random } = this.#context;
    const connection = this.#connection;
    const compactRevision = connection?.host.serving?.state.store.compactRevision ?? 0;
    // Rereads what a compaction has left, starting with its own revision.
    const rewinds = compactRevision > this.#compactRevision && chance(random, 50);
    if (rewinds) this.#compactRevision = compactRevision;
    if (
      connection !== undefined &&
      (rewinds ||
        connection.host.running !== connection.member ||
        !this.#hosts.includes(connection.host) ||
        (!this.#isCalm && random.below(12) === 0))
    )
      this.#disconnect();
    if (rewinds) this.#next = compactRevision;
    if (this.#connection === undefined) this.#connect();
    else if (chance(random, 30)) send(this.#connection, { progressRequest: {} });
    scheduler.after(tickMs / 2 + random.below(tickMs), () => this.#tick());
  }

  #disconnect(): void {
    this.#connection?.call.leave();
    this.#connection = undefined;
  }

  #connect(): void {
    const { random } = this.#context;
    const host = pick(random, this.#hosts);
    const member = host.serving;
    if (member === undefined) return;
    if (!this.#isCalm && chance(random, 30)) this.#next = drawStart(random, member);
    this.#isCreated = false;
    this.#connection = this.#open(host, member);
    this.#create(this.#connection);
  }

  #create(connection: Connection): void {
    const { scheduler, random } = this.#context;
    const { key, end, noPut, noDelete, prevKv } = this.#shape;
    const filters: number[] = [];
    if (noPut) filters.push(WatchCreateRequestFilterType.NOPUT);
    if (noDelete) filters.push(WatchCreateRequestFilterType.NODELETE);
    const createRequest = WatchCreateRequest.create({
      key: Buffer.from(key, 'latin1'),
      rangeEnd: Buffer.from(end, 'latin1'),
      startRevision: this.#next,
      prevKv,
      filters,
      progressNotify: chance(random, 50),
    });
    if (!send(connection, { createRequest })) {
      scheduler.after(tickMs, () => this.#createAgain(connection));
    } else if (chance(random, 30)) {
      // The watch may still be catching up.
      send(connection, { progressRequest: {} });
    }
  }

  #createAgain(connection: Connection): void {
    if (this.#connection === connection && connection.host.running === connection.member) this.#create(connection);
  }

  #open(host: SimMember, member: Member): Connection {
    const call = this.#context.cluster.requests.open(host, watchService.methods.watch, rootMetadata, {
      receive: (response) => {
        if (host.running === member) this.#receive(connection, response);
        return this.#takesMore(() => connection.call.drain());
      },
      ended: () => {
        if (this.#connection === connection) this.#connection = undefined;
      },
    });
    const connection: Connection = { host, member, call };
    return connection;
  }

  /** Occasionally applies backpressure by pausing reads. */
  #takesMore(drained: () => void): boolean {
    const { scheduler, random } = this.#context;
    if (this.#isCalm || random.below(20) > 0) return true;
    scheduler.after(random.below(readPauseMaxMs), drained);
    return false;
  }

  #receive(connection: Connection, response: WatchResponse): void {
    const revision = response.header!.revision;
    if (response.created) {
      this.#isCreated = true;
      if (this.#next === 0) this.#next = revision + 1;
    } else if (!this.#isCreated) this.#fail('received a response before the watch was created');
    else if (response.canceled) this.#ended(connection, response);
    else if (response.events.length === 0) this.#progress(revision);
    else this.#given(connection.member, response.events, revision);
  }

  #ended(connection: Connection, { compactRevision, cancelReason }: WatchResponse): void {
    if (compactRevision === 0) this.#fail(`was canceled: ${cancelReason}`);
    if (compactRevision <= this.#next) this.#fail(`was canceled by compaction at ${compactRevision}`);
    this.#compacted();
    this.#next = compactRevision;
    this.#isCreated = false;
    // Avoid calling into the member from its own callback.
    this.#context.scheduler.after(1, () => this.#createAgain(connection));
  }

  #progress(revision: number): void {
    if (revision > this.#context.cluster.truth.lastRevision) this.#fail(`received progress at ${revision}`);
    if (revision < this.#next - 1) this.#fail(`received stale progress at ${revision}`);
    const passed = this.#due(revision)[0];
    if (passed !== undefined) this.#fail(`received progress at ${revision} past ${passed.key}@${passed.modRevision}`);
    this.#progressed(revision >= this.#next);
    this.#next = revision + 1;
  }

  #given(member: Member, events: readonly Event[], headerRevision: number): void {
    const through = events.at(-1)!.kv!.modRevision;
    const due = this.#due(through);
    const isSame = events.length === due.length && events.every((event, i) => isEventOf(event, due[i]!));
    const lines = (): string => events.map(({ kv }) => `${kv!.key}@${kv!.modRevision}`).join(' ');
    if (!isSame) {
      this.#fail(
        `received ${lines()}, expected ${due.map(({ key, modRevision }) => `${key}@${modRevision}`).join(' ')}`,
      );
    }
    if (headerRevision < through) this.#fail(`received ${lines()} with header revision ${headerRevision}`);
    if (this.#shape.prevKv) for (const event of events) this.#checkPrevious(member, event);
    this.#caughtUp(events[0]!.kv!.modRevision < through);
    this.eventCount += events.length;
    this.#next = through + 1;
  }

  /** Returns the changes that the watch must deliver, from its position up to `through`. */
  #due(through: number): Change[] {
    const { key, end, noPut, noDelete } = this.#shape;
    const due: Change[] = [];
    const { truth } = this.#context.cluster;
    for (const revision of truth.revisions(this.#next, through)) {
      for (const change of truth.changesAt(revision)) {
        if (change.type === 'put' ? noPut : noDelete) continue;
        if (end === '' ? change.key === key : change.key >= key && (end === '\0' || change.key < end)) due.push(change);
      }
    }
    return due;
  }

  #checkPrevious(member: Member, { kv, prevKv }: Event): void {
    const { key, modRevision } = kv!;
    const before = this.#context.cluster.truth.at(key.toString('latin1'), modRevision - 1);
    if (prevKv === undefined) {
      // A response that waited for memory can arrive while a snapshot replaces the store.
      const isCompacted = !member.isServing || member.state.store.compactRevision >= modRevision;
      if (before !== undefined && !isCompacted) this.#fail(`received no previous value for ${key}@${modRevision}`);
    } else if (prevKv.value.toString('latin1') !== before?.value || prevKv.modRevision !== before.modRevision) {
      this.#fail(`received the wrong previous value ${prevKv.value}@${prevKv.modRevision} for ${key}@${modRevision}`);
    }
  }

  #fail(text: string): void {
    const host = this.#connection?.host.name ?? 'nowhere';
    this.#context.scheduler.report(
      `${this.#name} (${JSON.stringify(this.#shape)}, next ${this.#next}, on ${host}) ${text}`,
    );
  }
}

/** Returns false, dropping the request, if the member cannot process it now. */
function send({ host, member, call }: Connection, request: Partial<WatchRequest>): boolean {
  if (host.serving !== member) return false;
  call.request(WatchRequest.create(request));
  return true;
}

/** Draws a start revision around the ends of the member's history, or anywhere before its end. */
function drawStart(random: Random, { state: { store } }: Member): number {
  const near = pick(random, [store.compactRevision, store.currentRevision, random.below(store.currentRevision)]);
  return Math.max(1, near + pick(random, [-1, 0, 0, 1, 20]));
}

function isEventOf({ type, kv }: Event, change: Change): boolean {
  const isDelete = type === EventEventType.DELETE;
  return isDelete === (change.type === 'delete') && KeyValue.encode(kv!).equals(change.record);
}
