/**
 * Manages the watches of a sequence on one server. The journal, a permanent watch on all keys,
 * shows which events the other watches must still receive, so completeness is detected without a
 * timeout.
 */
import {
  type Event,
  EventEventType,
  services,
  WatchCancelRequest,
  WatchCreateRequest,
  WatchCreateRequestFilterType,
  WatchProgressRequest,
  WatchRequest,
  WatchResponse,
} from '@quorate/proto';
import { httpRequest } from '../support/clients/http-request.ts';
import { waitFor } from '../support/servers/kvd-process.ts';
import { type Names, textOf } from './text.ts';
import type { Wire, WireStream } from './wire.ts';

/** Maximum wait for an expected response. After that, the responses so far are compared. */
const timeoutMs = 20_000;
const noWatch = -1n;

/** A Watch stream and all responses received on it. */
class Channel {
  readonly responses: WatchResponse[] = [];
  ended: string | undefined;
  readonly #stream: WireStream;
  #waiting: { readonly isDue: () => boolean; readonly done: () => void } | undefined;

  constructor(wire: Wire) {
    this.#stream = wire.stream(services.watch.methods.watch.path, {
      onMessage: (bytes) => {
        this.responses.push(WatchResponse.decode(bytes));
        this.#wake();
      },
      onEnd: ({ code, message }) => {
        this.ended = `${code} ${message}`;
        this.#wake();
      },
    });
  }

  send(init: Partial<WatchRequest>): void {
    this.#stream.write(WatchRequest.encode(WatchRequest.create(init)));
  }

  /**
   * Resolves when `holds` is true, the stream closes or the wait times out. Allows one waiter at a
   * time.
   */
  until(holds: () => boolean): Promise<void> {
    if (holds() || this.ended !== undefined) return Promise.resolve();
    return new Promise((resolve) => {
      const done = (): void => {
        clearTimeout(limit);
        this.#waiting = undefined;
        resolve();
      };
      const limit = setTimeout(done, timeoutMs);
      this.#waiting = { isDue: holds, done };
    });
  }

  #wake(): void {
    if (this.#waiting !== undefined && (this.ended !== undefined || this.#waiting.isDue())) this.#waiting.done();
  }
}

/** Records every event on every key. */
export class Journal {
  readonly #channel: Channel;
  #events: Event[] = [];
  #revision = 0;
  #taken = 0;

  constructor(wire: Wire) {
    this.#channel = new Channel(wire);
    const all = Buffer.from([0]);
    this.#channel.send({ createRequest: WatchCreateRequest.create({ key: all, rangeEnd: all, prevKv: true }) });
  }

  ready(): Promise<void> {
    return this.#channel.until(() => this.#channel.responses.length > 0);
  }

  /** Events since the last call to {@link forget}. */
  get events(): readonly Event[] {
    return this.#events;
  }

  /** Waits for the events of `revision`, which must be the store's current revision. */
  async reach(revision: number): Promise<void> {
    await this.#channel.until(() => this.#take() >= revision);
  }

  /** Discards events before `revision`. */
  forget(revision: number): void {
    this.#events = this.#events.filter(({ kv }) => kv!.modRevision >= revision);
  }

  #take(): number {
    const { responses } = this.#channel;
    for (; this.#taken < responses.length; this.#taken++) {
      const { events } = responses[this.#taken]!;
      this.#events.push(...events);
      this.#revision = events.at(-1)?.kv?.modRevision ?? this.#revision;
    }
    responses.length = 0;
    this.#taken = 0;
    return this.#revision;
  }
}

interface Watch {
  readonly id: bigint;
  readonly request: WatchCreateRequest;
  /** First revision that the watch receives. */
  readonly from: number;
  /** Whether the watch started below the compaction revision and is therefore canceled. */
  readonly isTooLate: boolean;
  /** Whether the watch may still be unsynced even though no events are pending for it. */
  mayBeBehind: boolean;
  /**
   * Number of responses on the stream when the watch was created. Earlier responses belong to a
   * previous watch with the same id.
   */
  readonly since: number;
  open: boolean;
}

/** The watches of one stream. */
class Group {
  readonly channel: Channel;
  readonly watches: Watch[] = [];
  createdCount = 0;
  /**
   * Whether the stream is retired because a watch started at a compacted revision. See
   * {@link Watches.create}.
   */
  spent = false;
  progressCount = 0;

  constructor(wire: Wire) {
    this.channel = new Channel(wire);
  }

  responsesOf(watch: Watch): WatchResponse[] {
    return this.channel.responses.filter(({ watchId }, i) => watchId === watch.id && i >= watch.since);
  }
}

/** Watches on several streams. {@link close} cancels all of them. */
export class Watches {
  readonly #endpoint: string;
  readonly #connect: () => Wire;
  /**
   * One connection per sequence. Closing it closes all its streams, which avoids etcd's limit on
   * stream resets.
   */
  #wire: Wire | undefined;
  readonly #journal: Journal;
  readonly #groups: { readonly stream: number; readonly group: Group }[] = [];

  constructor(endpoint: string, connect: () => Wire, journal: Journal) {
    this.#endpoint = endpoint;
    this.#connect = connect;
    this.#journal = journal;
  }

  /**
   * Creates a watch and returns the creation response. A stream is retired once a compaction
   * cancels one of its watches: etcd keeps that watch id reserved and stops responding to progress
   * requests on the stream.
   */
  async create(
    stream: number,
    request: WatchCreateRequest,
    revisions: { readonly current: number; readonly compacted: number },
    names: Names,
  ): Promise<string> {
    const group = this.#group(stream);
    const { channel } = group;
    const since = channel.responses.length;
    const due = ++group.createdCount;
    const responses = (): WatchResponse[] => channel.responses.filter(({ created }) => created);
    channel.send({ createRequest: request });
    await channel.until(() => responses().length >= due);
    const response = responses()[due - 1];
    if (response === undefined) return `nothing ${channel.ended ?? ''}`;
    if (!response.canceled) {
      const from = request.startRevision === 0 ? revisions.current + 1 : request.startRevision;
      const isTooLate = from < revisions.compacted;
      group.watches.push({
        id: response.watchId,
        request,
        from,
        isTooLate,
        since,
        open: true,
        mayBeBehind: request.startRevision > 0 && from <= revisions.current,
      });
      group.spent = isTooLate;
    }
    return textOf(WatchResponse, response, names);
  }

  /** Waits until every watch has received its events up to `revision`. */
  async settle(revision: number): Promise<void> {
    if (this.#open().length === 0) return;
    await this.#journal.reach(revision);
    for (const { group } of this.#groups) await this.#settleGroup(group);
  }

  /**
   * Calls {@link settle}, then waits until no watch is unsynced. Events alone cannot show that for
   * a watch that matches none.
   */
  async catchUp(revision: number): Promise<void> {
    await this.settle(revision);
    const behind = this.#open().filter(({ mayBeBehind }) => mayBeBehind);
    if (behind.length === 0) return;
    await waitFor('watches to catch up', timeoutMs, async () => {
      const { text } = await httpRequest(this.#endpoint, { path: '/metrics', method: 'GET' });
      const slow = /^etcd_debugging_mvcc_slow_watcher_total (\d+)$/m.exec(text);
      return slow?.[1] === '0' ? true : undefined;
    });
    for (const watch of behind) watch.mayBeBehind = false;
  }

  /** Cancels the nth watch of a stream, or an unused id if `index` is -1. */
  async cancel(stream: number, index: number, names: Names): Promise<string> {
    const group = this.#find(stream);
    if (group === undefined) return 'no stream';
    const watch = group.watches[index];
    const watchId = watch?.id ?? 77n;
    group.channel.send({ cancelRequest: WatchCancelRequest.create({ watchId }) });
    if (watch === undefined || !watch.open) return 'no watch';
    watch.open = false;
    const cancellation = (): WatchResponse | undefined => group.responsesOf(watch).find(({ canceled }) => canceled);
    await group.channel.until(() => cancellation() !== undefined);
    const found = cancellation();
    return found === undefined ? 'nothing' : textOf(WatchResponse, found, names);
  }

  /** Requests a progress notification. Call it only after all events have arrived. */
  async progress(stream: number, revision: number, names: Names): Promise<string> {
    const group = this.#find(stream);
    if (group === undefined) return 'no stream';
    const open = group.watches.filter((watch) => watch.open);
    // If a watch is waiting for a future revision, etcd drops the request, while kvd responds once
    // that revision is reached.
    if (!open.every(({ request }) => request.startRevision <= revision)) return 'not asked';
    group.channel.send({ progressRequest: WatchProgressRequest.create() });
    if (open.length === 0) return 'none due';
    const due = ++group.progressCount;
    const responses = (): WatchResponse[] =>
      group.channel.responses.filter(
        ({ watchId, created, events }) => watchId === noWatch && !created && events.length === 0,
      );
    await group.channel.until(() => responses().length >= due);
    const found = responses()[due - 1];
    return found === undefined ? 'nothing' : textOf(WatchResponse, found, names);
  }

  /**
   * Returns the history of each watch: complete responses if `whole` is set, otherwise only the
   * events, in order.
   */
  history(names: Names, whole: boolean): string[] {
    return this.#groups.flatMap(({ stream, group }) => {
      const { responses, ended } = group.channel;
      const ids = [...new Set(responses.map(({ watchId }) => watchId))].sort((a, b) => (a < b ? -1 : 1));
      const lines = ids.flatMap((id) => {
        const own = responses.filter(({ watchId }) => watchId === id);
        return own
          .flatMap((one) => responseLines(one, names, whole))
          .map((line) => `stream ${stream} watch ${id}: ${line}`);
      });
      return ended === undefined ? lines : [...lines, `stream ${stream} ended: ${ended}`];
    });
  }

  /** Cancels each watch and waits for the confirmation, so that no response is still in flight. */
  async close(): Promise<void> {
    for (const { group } of this.#groups) {
      const { channel, watches } = group;
      const open = watches.filter((watch) => watch.open);
      for (const { id } of open) channel.send({ cancelRequest: WatchCancelRequest.create({ watchId: id }) });
      await channel.until(() => open.every((watch) => group.responsesOf(watch).some(({ canceled }) => canceled)));
    }
  }

  reset(): void {
    this.#groups.length = 0;
    this.#wire?.close();
    this.#wire = undefined;
  }

  #open(): Watch[] {
    return this.#groups.flatMap(({ group }) => group.watches.filter(({ open }) => open));
  }

  #find(stream: number): Group | undefined {
    return this.#groups.find((one) => one.stream === stream && !one.group.spent)?.group;
  }

  #group(stream: number): Group {
    const found = this.#find(stream);
    if (found !== undefined) return found;
    this.#wire ??= this.#connect();
    const group = new Group(this.#wire);
    this.#groups.push({ stream, group });
    return group;
  }

  async #settleGroup(group: Group): Promise<void> {
    const open = group.watches.filter((watch) => watch.open);
    if (open.length === 0) return;
    const dues = open.map((watch) => ({ watch, count: watch.isTooLate ? 0 : this.#dueTo(watch) }));
    await group.channel.until(() =>
      dues.every(({ watch, count }) => {
        const own = group.responsesOf(watch);
        if (watch.isTooLate) return own.some(({ canceled }) => canceled);
        return own.reduce((sum, { events }) => sum + events.length, 0) >= count;
      }),
    );
    for (const { watch, count } of dues) {
      if (watch.isTooLate) watch.open = false;
      // Both servers send a watch its missed events and mark it as synced in one step.
      if (count > 0) watch.mayBeBehind = false;
    }
  }

  #dueTo({ request, from }: Watch): number {
    const { NOPUT, NODELETE } = WatchCreateRequestFilterType;
    const noPut = request.filters.includes(NOPUT);
    const noDelete = request.filters.includes(NODELETE);
    const key = request.key.length === 0 ? Buffer.from([0]) : request.key;
    const end = request.rangeEnd;
    const isOpen = end.length === 1 && end[0] === 0;
    return this.#journal.events.filter(({ type, kv }) => {
      if (kv!.modRevision < from || (type === EventEventType.PUT ? noPut : noDelete)) return false;
      if (end.length === 0) return kv!.key.equals(key);
      return kv!.key.compare(key) >= 0 && (isOpen || kv!.key.compare(end) < 0);
    }).length;
  }
}

function responseLines(response: WatchResponse, names: Names, whole: boolean): string[] {
  if (whole || response.created || response.canceled || response.events.length === 0) {
    return [textOf(WatchResponse, response, names)];
  }
  const last = response.events.at(-1)!.kv!.modRevision;
  const isBehind = (response.header?.revision ?? 0) < last;
  const bare = response.events.map((event) => textOf(WatchResponse, WatchResponse.create({ events: [event] }), names));
  return isBehind ? [...bare, `the header is behind: ${response.header?.revision} < ${last}`] : bare;
}
