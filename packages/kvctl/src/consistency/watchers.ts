/**
 * Watches the key-value workload. Each endpoint has one watch for the entire run, and a series of
 * short watches that start at the current revision or a past one.
 */
import { sleep } from '@quorate/base';
import { type ObservedEvent, WatchLog } from '@quorate/checker';
import { type Client, CompactedError, EventType, StoreReplacedError, type WatchEvent } from '@quorate/client';
import { type CheckContext, keyIn, nameOf } from './context.ts';

/** Delay before retrying a failed watch. */
const pauseMs = 500;
/** Maximum time for a watch to deliver the last write while its endpoint is responsive. */
const catchUpMs = 60_000;

const everything = { key: '', end: '\xff', noPut: false, noDelete: false, prevKv: true };

export class Watchers {
  readonly #context: CheckContext;
  readonly #firstRevision: number;
  readonly #clients: ReadonlyMap<string, Client>;
  /** Watches that last the entire run, by endpoint. */
  readonly #long = new Map<string, WatchLog>();
  readonly #short: WatchLog[] = [];
  readonly #end = new AbortController();
  readonly #running: Promise<void>[] = [];

  /** `shortMs` is the duration of each short watch. */
  constructor(
    context: CheckContext,
    { firstRevision, shortMs }: { readonly firstRevision: number; readonly shortMs: number },
  ) {
    this.#context = context;
    this.#firstRevision = firstRevision;
    this.#clients = new Map(context.endpoints.map((endpoint) => [endpoint, context.open(endpoint)]));
    for (const endpoint of context.endpoints) {
      const log = this.#log(endpoint, firstRevision);
      this.#long.set(endpoint, log);
      this.#running.push(
        this.#follow(endpoint, { log, signal: this.#end.signal }),
        this.#runShortWatches(endpoint, shortMs),
      );
    }
  }

  get logs(): readonly WatchLog[] {
    return [...this.#long.values(), ...this.#short];
  }

  /**
   * Waits until the long watches reach `lastRevision`. Returns the logs that are exempt from
   * reaching it: short watches, and watches on unresponsive endpoints.
   */
  async finish(lastRevision: number): Promise<Set<WatchLog>> {
    const { clock, call } = this.#context;
    const late = new Set<WatchLog>();
    const settle = async ([endpoint, log]: [string, WatchLog]): Promise<void> => {
      const untilMs = clock.nowMs() + catchUpMs;
      const { kv } = this.#clients.get(endpoint)!;
      const isResponsive = (): Promise<boolean> =>
        kv.get(keyIn(this.#context, 'key/', ''), {}, call).then(
          ({ header }) => header.revision >= lastRevision,
          () => false,
        );
      while (log.next <= lastRevision && clock.nowMs() < untilMs) {
        // Do not retry: a member that has just recovered has had no time to deliver its events.
        if (!(await isResponsive())) {
          late.add(log);
          return;
        }
        await sleep(clock, 100);
      }
    };
    await Promise.all([...this.#long].map(settle));
    this.#end.abort();
    await Promise.all(this.#running);
    // Some of the short watches have only just started.
    for (const log of this.#short) late.add(log);
    return late;
  }

  #log(endpoint: string, startRevision: number): WatchLog {
    const start = startRevision === 0 ? 'the current revision' : `revision ${startRevision}`;
    return new WatchLog(`the watch on ${endpoint} from ${start}`, everything, startRevision);
  }

  async #runShortWatches(endpoint: string, shortMs: number): Promise<void> {
    const { clock, random } = this.#context;
    const { signal } = this.#end;
    while (!signal.aborted) {
      const next = this.#long.get(endpoint)!.next;
      const start = random.below(2) === 0 ? 0 : Math.max(next - random.below(1_000), this.#firstRevision);
      const log = this.#log(endpoint, start);
      this.#short.push(log);
      const over = new AbortController();
      const timer = clock.after(shortMs, () => over.abort());
      await this.#follow(endpoint, { log, signal: AbortSignal.any([signal, over.signal]) });
      timer.cancel();
    }
  }

  /** Records watch responses in the log until the signal is aborted. */
  async #follow(
    endpoint: string,
    { log, signal }: { readonly log: WatchLog; readonly signal: AbortSignal },
  ): Promise<void> {
    const client = this.#clients.get(endpoint)!;
    const options = { prefix: true, prevKv: true, createdNotify: true, progressNotify: true, signal } as const;
    while (!signal.aborted) {
      try {
        const watcher = client.watch(keyIn(this.#context, 'key/', ''), { ...options, startRevision: log.next });
        for await (const update of watcher) {
          const { revision } = update.header;
          if (update.kind === 'created') log.created(revision);
          else if (update.kind === 'progress') log.progress(revision);
          else
            log.given(
              update.events.map((event) => [event.kv.modRevision, this.#seen(event)]),
              revision,
            );
        }
      } catch (error) {
        if (signal.aborted) return;
        if (error instanceof StoreReplacedError) log.problems.push(error.message);
        else if (error instanceof CompactedError) log.compacted(error.compactRevision);
        await sleep(this.#context.clock, pauseMs);
      }
    }
  }

  #seen({ type, kv, prevKv }: WatchEvent): ObservedEvent {
    return {
      key: nameOf(this.#context, kv.key),
      value: type === EventType.PUT ? kv.value.toString() : undefined,
      createRevision: kv.createRevision,
      version: kv.version,
      previous: prevKv && { value: prevKv.value.toString(), modRevision: prevKv.modRevision },
    };
  }
}
