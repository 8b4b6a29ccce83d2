/**
 * Publishers and subscribers of `quorate/pubsub`. The cluster stores each message at most once, and
 * acknowledged ones in the order of their calls. A subscriber receives the stored messages of its
 * channels in order, and skips none unless it was told of a gap.
 */
import { publish, type Subscription, subscribe } from '@quorate/recipes/pubsub';
import { chance, pick } from '../../cluster/random.ts';
import { type Actor, ClientWorkload } from './client-workload.ts';

/** A subscription, with its position in the list of stored messages. */
interface Reader {
  readonly actor: Actor;
  readonly matches: (channel: string) => boolean;
  /** Index after that of the last message that it received. */
  next: number;
  /** It may skip the messages before this index, which precede its start or its latest gap. */
  owedFrom: number;
  subscription?: Subscription;
}

const channels = ['a', 'a/1', 'b'];

export class PubSub extends ClientWorkload {
  /** The channel of each message, by its number. */
  readonly #channels: string[] = [];
  /** The numbers of the messages that the cluster stored, in order. */
  readonly #stored: number[] = [];
  /** The index in `#stored` of the last acknowledged message of each process. */
  readonly #acknowledged = new Map<Actor, number>();
  readonly #readers = new Map<Actor, Reader>();
  readonly #gap = this.sometimes('a subscriber is told of a gap');
  readonly #shared = this.sometimes('messages share a write', 20);

  start(): void {
    this.history.onRevision((changes) => {
      const puts = changes.filter(({ value }) => value !== undefined);
      for (const { key, lease } of puts) this.expect(lease !== 0n, () => `${key} will never expire`);
      const numbers = puts.flatMap(({ value }) => [...value!.matchAll(/"m(\d+)"/g)].map((match) => Number(match[1])));
      this.#shared(numbers.length > 1);
      for (const number of numbers.sort((a, b) => a - b)) {
        this.expect(!this.#stored.includes(number), () => `m${number} was stored twice`);
        this.#stored.push(number);
      }
    });
    this.spawn('messenger', 2, (actor) => {
      const publishSome = (): Promise<boolean> =>
        this.concurrently(1 + this.random.below(3), () => this.#publish(actor));
      for (let i = 0; i < 2; i++) this.repeat(actor, 'publishing', publishSome);
      this.repeat(actor, 'subscribing', () => this.#subscribe(actor));
    });
  }

  protected override missing(): string | undefined {
    if (this.phase !== 'stopped') return undefined;
    const lagging = [...this.#readers.values()].find(
      (reader) => reader.actor.process.alive && !reader.actor.isClosing() && this.#firstOwed(reader) !== undefined,
    );
    return lagging && `${lagging.actor.id} to receive m${this.#firstOwed(lagging)}`;
  }

  async #publish(actor: Actor): Promise<void> {
    const channel = pick(this.random, channels);
    const number = this.#channels.push(channel) - 1;
    await publish(actor.space, channel, `m${number}`, this.limits(actor));
    const index = this.#stored.indexOf(number);
    this.expect(index >= 0, () => `m${number} was acknowledged, but not stored`);
    const previous = this.#acknowledged.get(actor) ?? -1;
    const isInOrder = index > previous && number > (this.#stored[previous] ?? -1);
    this.expect(isInOrder, () => `m${number} of ${actor.id} was stored out of order`);
    this.#acknowledged.set(actor, index);
  }

  async #subscribe(actor: Actor): Promise<void> {
    if (this.#readers.has(actor) && chance(this.random, 85)) return;
    this.#readers.get(actor)?.subscription?.close();
    this.#readers.delete(actor);
    const prefix = chance(this.random, 60);
    const channel = pick(this.random, prefix ? ['', 'a'] : channels);
    const matches = (other: string): boolean => (prefix ? other.startsWith(channel) : other === channel);
    const reader: Reader = { actor, matches, next: 0, owedFrom: Number.POSITIVE_INFINITY };
    const onGap = (): void => {
      this.#gap();
      reader.owedFrom = this.#stored.length;
    };
    const handler = (message: string, from: string): Promise<void> | undefined => this.#receive(reader, message, from);
    reader.subscription = await subscribe(actor.space, channel, handler, { prefix, onGap, onProblem: this.onProblem });
    reader.owedFrom = this.#stored.length;
    this.#readers.set(actor, reader);
  }

  #receive(reader: Reader, message: string, channel: string): Promise<void> | undefined {
    const { actor } = reader;
    const number = Number(message.slice(1));
    const index = this.#stored.indexOf(number);
    const isOwn = reader.matches(channel) && channel === this.#channels[number];
    this.expect(isOwn, () => `${actor.id} received ${message} from the wrong channel`);
    this.expect(index >= reader.next, () => `${actor.id} received ${message} twice or out of order`);
    const owed = this.#firstOwed(reader);
    this.expect(index < reader.owedFrom || owed === number, () => `${actor.id} missed m${owed}`);
    reader.next = index + 1;
    if (chance(this.random, 10)) this.disturb(actor);
    return this.phase === 'faults' && chance(this.random, 10) ? this.rest(actor, 1_000) : undefined;
  }

  #firstOwed({ next, owedFrom, matches }: Reader): number | undefined {
    return this.#stored.slice(Math.max(next, owedFrom)).find((number) => matches(this.#channels[number]!));
  }
}
