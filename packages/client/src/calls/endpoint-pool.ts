/**
 * Balances calls round robin across the connected endpoints. The first call connects to all of them
 * in the background, so an unresponsive endpoint delays no call while another one works. A failed
 * endpoint is retried with exponential backoff, and an unresponsive one gets no calls until a new
 * connection succeeds. See docs/internals/failover.md for the invariants.
 *
 * An embedded handle has one endpoint, whose channel connects and finds its member itself.
 */
import { type Backoff, backoffDelayMs, type Random } from '@quorate/base';
import { Status } from '@quorate/proto';
import { deadlineError, RpcError } from '../common/errors.ts';
import type { OpenChannel } from '../transport/channel.ts';
import type { Endpoint } from '../transport/endpoint.ts';
import { lacksQuorum } from './call-retry.ts';
import { EndpointMonitor, type MonitoredPool, type MonitorOptions } from './endpoint-monitor.ts';
import { newSlot, type Slot } from './slot.ts';
import { WriteOrder } from './write-order.ts';

/**
 * Limits on how long a call waits for a connection. Unless `isUnbounded` is set, the call also
 * fails after {@link roundsMax} attempts per endpoint.
 */
export interface WaitLimits {
  /** The call's deadline in monotonic time. */
  readonly deadlineMs: number | undefined;
  /** Deadline for reaching an endpoint. The call itself may take longer. */
  readonly reachByMs: number | undefined;
  /** True if the caller passed an infinite timeout. */
  readonly isUnbounded?: boolean;
  readonly signal: AbortSignal | undefined;
}

export interface PoolOptions extends MonitorOptions {
  readonly endpoints: readonly Endpoint[];
  /** Whether the only endpoint is the member of an embedded handle. */
  readonly isEmbedded?: boolean;
  readonly open: OpenChannel;
  readonly random: Random;
  /** Called for every failed connection and call. */
  readonly onFailure: (endpoint: Endpoint, error: unknown) => void;
  /** Called once per outage, when every endpoint has failed two connection attempts in a row. */
  readonly onOutage: (endpoint: Endpoint, error: unknown) => void;
}

const endpointBackoff: Backoff = { initialMs: 50, maxMs: 3_000 };
/** An attempt of an embedded handle is cheap. */
const embeddedBackoff: Backoff = { initialMs: 50, maxMs: 500 };
const roundsMax = 100;

export class EndpointPool implements MonitoredPool {
  readonly #options: PoolOptions;
  readonly #slots: readonly Slot[];
  /** Slots for endpoints outside the configured list. */
  readonly #others: Slot[] = [];
  /** Callbacks to run after each connection attempt. They receive the slot if it was refused. */
  readonly #wakers = new Set<(refused: Slot | undefined) => void>();
  /** Set if there are several endpoints. */
  readonly #monitor: EndpointMonitor | undefined;
  /** Set for a Client with one endpoint. */
  readonly #order: WriteOrder | undefined;
  #cursor = 0;
  #isOutage = false;
  /** Ends the connection attempt of an embedded handle, whose channel outlives the pool. */
  readonly #closing: AbortController | undefined;
  /** Set once the pool is closed. */
  #closedError: (() => unknown) | undefined;

  constructor(options: PoolOptions) {
    this.#options = options;
    this.#slots = options.endpoints.map(newSlot);
    if (this.#slots.length > 1) this.#monitor = new EndpointMonitor(this, this.#slots, options);
    else if (options.isEmbedded !== true) this.#order = new WriteOrder(options.clock);
    if (options.isEmbedded !== true) return;
    this.#closing = new AbortController();
    for (const slot of this.#slots) slot.channel = options.open(slot.endpoint);
  }

  get isClosed(): boolean {
    return this.#closedError !== undefined;
  }

  /** Returns the error for a call after {@link close}. */
  closedError(): unknown {
    return this.#closedError!();
  }

  get endpoints(): readonly Endpoint[] {
    return this.#slots.map((slot) => slot.endpoint);
  }

  /** Returns the slot for a specific endpoint, which need not be in the configured list. */
  slotOf(endpoint: Endpoint): Slot {
    const same = (slot: Slot): boolean => slot.endpoint.text === endpoint.text;
    const known = this.#slots.find(same) ?? this.#others.find(same);
    if (known !== undefined) return known;
    const slot = newSlot(endpoint);
    this.#others.push(slot);
    return slot;
  }

  /** Returns the monitor, if the slot can be probed and its calls have somewhere else to go. */
  monitorOf(slot: Slot): EndpointMonitor | undefined {
    return this.#monitor !== undefined && slot.channel?.carriesAnyPath === true ? this.#monitor : undefined;
  }

  /** Returns the order that writes have to keep, given the endpoint that their caller chose. */
  orderOf(only: Slot | undefined): WriteOrder | undefined {
    return only === undefined || only === this.#slots[0] ? this.#order : undefined;
  }

  /**
   * Returns the next connected slot, or undefined if the caller has to use {@link acquire}. Starts
   * connecting the slots that it skips.
   */
  ready(only: Slot | undefined, isFirstAttempt = false): Slot | undefined {
    if (this.isClosed) return undefined;
    if (isFirstAttempt && this.#options.isEmbedded === true) {
      // Calls that wait for a quorum must not delay those that need none, such as a status.
      const slot = this.#slots[0]!;
      if (slot.channel!.isConnected && (slot.downUntilMs === 0 || lacksQuorum(slot.lastError))) return slot;
    }
    const slots = only === undefined ? this.#slots : [only];
    const now = this.#options.clock.nowMs();
    const first = this.#cursor;
    let avoided: Slot | undefined;
    for (let i = 0; i < slots.length; i += 1) {
      const slot = slots[(first + i) % slots.length]!;
      if (slot.downUntilMs > now) continue;
      if (now - (slot.pendingSinceMs ?? now) > this.#options.dialTimeoutMs) this.unresponsive(slot);
      if (slot.channel?.isConnected !== true) {
        this.dial(slot);
        continue;
      }
      if (only === undefined) {
        if (slot.isAvoided) avoided ??= slot;
        if (slot.isAvoided || slot.isSuspect) continue;
        this.#cursor = (first + i + 1) % slots.length;
      }
      slot.pendingSinceMs ??= now;
      return slot;
    }
    if (avoided !== undefined) this.#cursor = (slots.indexOf(avoided) + 1) % slots.length;
    return avoided;
  }

  /**
   * Resolves with a slot whose channel is connected or will fail immediately with the reason.
   * Rejects with RpcError when a deadline passes first.
   */
  async acquire(only: Slot | undefined, waitLimits: WaitLimits): Promise<Slot> {
    const slots = only === undefined ? this.#slots : [only];
    const dialsMax = dialsOf(slots) + roundsMax * slots.length;
    for (;;) {
      this.#throwIfOver(waitLimits, slots);
      if (waitLimits.isUnbounded !== true && dialsOf(slots) > dialsMax) throw this.#unreachable(slots);
      const connected = this.ready(only);
      if (connected !== undefined) return connected;
      const refused = await this.#change(slots, waitLimits);
      // If no other endpoint is connected, use the refused one so that the call fails with the
      // reason.
      if (refused !== undefined && !this.isClosed) return this.ready(only) ?? refused;
    }
  }

  /** Backs off from the endpoint, exponentially and with up to 50% jitter. */
  failed(slot: Slot, error: unknown): void {
    slot.lastError = error;
    this.#options.onFailure(slot.endpoint, error);
    this.#backOff(slot);
    // A single refused connection may only mean that the member is starting.
    if (this.#isOutage || !this.#slots.every(({ misses }) => misses > 1)) return;
    this.#isOutage = true;
    this.#options.onOutage(slot.endpoint, error);
  }

  /** Records a response to a call. */
  succeeded(slot: Slot): void {
    slot.failures = 0;
    slot.downUntilMs = 0;
    this.#isOutage = false;
    this.responded(slot);
  }

  /** Records that the endpoint's connection is not stalled. */
  responded(slot: Slot): void {
    slot.pendingSinceMs = undefined;
    if (!slot.isSuspect) return;
    slot.isSuspect = false;
    this.#wake(undefined);
  }

  /** Records the timeout of an attempt that began at `sentMs`. */
  timedOut(slot: Slot, sentMs: number): void {
    if ((slot.pendingSinceMs ?? sentMs + 1) <= sentMs) this.unresponsive(slot);
    this.monitorOf(slot)?.callFailed(slot);
  }

  /**
   * Replaces the connection to an unresponsive endpoint, which gets no calls until the new one is
   * ready, and tests the other connections. Calls in flight may still complete.
   */
  unresponsive(slot: Slot): void {
    const wasSuspect = slot.isSuspect;
    slot.isSuspect = false;
    slot.pendingSinceMs = undefined;
    // Calls can outlive a closed client, and a connection opened for them would leak.
    if (slot.isDialing || this.isClosed || this.#options.isEmbedded === true) return;
    const order = this.#orderOn(slot);
    if (order === undefined) slot.channel?.close();
    else order.drain(slot.channel);
    slot.channel = undefined;
    this.dial(slot);
    // The others were tested together with a suspect.
    if (!wasSuspect) for (const other of this.#slots) this.#suspect(other);
  }

  /**
   * Rejects the calls that are waiting for a connection with the result of `error`, and closes all
   * connections. One with writes that wait for their session is closed once they have been sent.
   */
  close(error: () => unknown): void {
    this.#closedError ??= error;
    this.#closing?.abort();
    this.#monitor?.close();
    this.#order?.release();
    this.#wake(undefined);
    for (const slot of [...this.#slots, ...this.#others]) {
      const opened = slot.session?.opened;
      if (opened === undefined) slot.channel?.close();
      else void opened.then(() => slot.channel?.close());
    }
  }

  /** Other channels do not order their writes, and may have no keepalive that would end the wait. */
  #orderOn(slot: Slot): WriteOrder | undefined {
    return slot.channel?.carriesAnyPath === true ? this.orderOf(slot) : undefined;
  }

  /** Keeps calls off a connection until it responds. The probe has it replaced otherwise. */
  #suspect(slot: Slot): void {
    const monitor = this.monitorOf(slot);
    if (monitor === undefined || slot.isSuspect || slot.isDialing || !slot.channel!.isConnected) return;
    slot.isSuspect = true;
    void monitor.probeLeader(slot);
  }

  #backOff(slot: Slot): void {
    const { clock, random, isEmbedded } = this.#options;
    // All calls in flight fail together when a member goes down. Count them as one failure.
    if (slot.downUntilMs > clock.nowMs()) return;
    const downMs = backoffDelayMs(isEmbedded === true ? embeddedBackoff : endpointBackoff, slot.failures);
    slot.failures += 1;
    // Jitter keeps clients that lost the same member from reconnecting simultaneously.
    slot.downUntilMs = clock.nowMs() + downMs * (0.5 + random.below(1_000) / 2_000);
  }

  /** Connects in the background. */
  dial(slot: Slot): void {
    if (slot.isDialing) return;
    const { open, dialTimeoutMs } = this.#options;
    slot.isDialing = true;
    slot.dials += 1;
    // After a GOAWAY, the channel's previous connection still has calls in flight.
    this.#orderOn(slot)?.drain();
    slot.channel ??= open(slot.endpoint);
    const { channel } = slot;
    channel.connect(dialTimeoutMs, this.#closing?.signal).then(
      () => this.#dialed(slot, channel.isConnected ? 'connected' : 'refused'),
      (error: unknown) => this.#dialed(slot, 'silent', error),
    );
  }

  #dialed(slot: Slot, outcome: 'connected' | 'refused' | 'silent', error?: unknown): void {
    slot.isDialing = false;
    slot.misses = outcome === 'connected' ? 0 : slot.misses + 1;
    if (this.isClosed) return;
    // A call that finds no other endpoint will report the reason.
    if (outcome === 'refused') this.#backOff(slot);
    if (outcome === 'silent') this.failed(slot, error);
    if (outcome !== 'connected') {
      // Any open streams belong to the previous, unresponsive connection.
      const lost = unreachable(slot.endpoint.text, 'the member is not responding');
      for (const end of [...slot.streams]) end(lost);
    }
    this.#wake(outcome === 'refused' ? slot : undefined);
  }

  #wake(refused: Slot | undefined): void {
    for (const wake of [...this.#wakers]) wake(refused);
  }

  #throwIfOver({ deadlineMs, reachByMs, signal }: WaitLimits, slots: readonly Slot[]): void {
    signal?.throwIfAborted();
    if (this.isClosed) throw this.closedError();
    const now = this.#options.clock.nowMs();
    if (deadlineMs !== undefined && deadlineMs <= now) {
      throw deadlineError({
        endpoint: '',
        sent: false,
        cause: this.#unreachable(slots),
        explanation: slots.map((slot) => `${slot.endpoint.text}: ${this.#reasonOf(slot)}`).join('; '),
      });
    }
    if (reachByMs !== undefined && reachByMs <= now) throw this.#unreachable(slots);
  }

  /** Builds the error for unreachable endpoints from the most recent failure. */
  #unreachable(slots: readonly Slot[]): RpcError {
    const failed = slots.filter((slot) => slot.failures > 0).sort((a, b) => b.downUntilMs - a.downUntilMs)[0];
    const slot = failed ?? slots[0]!;
    return unreachable(slot.endpoint.text, this.#reasonOf(slot));
  }

  /** During a takeover, the last error only says how the connection to the previous owner ended. */
  #reasonOf({ isDialing, lastError }: Slot): string {
    return this.#options.isEmbedded === true && isDialing ? 'no member is available yet' : reasonOf(lastError);
  }

  /** Resolves when a connection attempt, a probe or a backoff ends, with the slot if it was refused. */
  #change(slots: readonly Slot[], { deadlineMs, reachByMs, signal }: WaitLimits): Promise<Slot | undefined> {
    const { clock } = this.#options;
    const never = Number.POSITIVE_INFINITY;
    const isBalanced = slots === this.#slots;
    const pausesEnd = slots.map((slot) =>
      slot.isDialing || (isBalanced && slot.isSuspect) ? never : slot.downUntilMs,
    );
    const untilMs = Math.min(...pausesEnd, deadlineMs ?? never, reachByMs ?? never);
    return new Promise((resolve, reject) => {
      const over = (): void => {
        timer?.cancel();
        this.#wakers.delete(wake);
        signal?.removeEventListener('abort', abort);
      };
      const wake = (refused: Slot | undefined): void => {
        if (refused !== undefined && !slots.includes(refused)) return;
        over();
        resolve(refused);
      };
      const abort = (): void => {
        over();
        reject(signal?.reason);
      };
      const timer =
        untilMs === never ? undefined : clock.after(Math.max(untilMs - clock.nowMs(), 0), () => wake(undefined));
      this.#wakers.add(wake);
      signal?.addEventListener('abort', abort, { once: true });
    });
  }
}

function unreachable(endpoint: string, details: string): RpcError {
  return new RpcError({ status: Status.UNAVAILABLE, details, endpoint, sent: false });
}

/** Errors other than RpcError are local, such as a key that does not match its certificate. */
function reasonOf(error: unknown): string {
  if (error instanceof RpcError) return error.details;
  return error instanceof Error ? error.message : 'no connection yet';
}

function dialsOf(slots: readonly Slot[]): number {
  return slots.reduce((sum, slot) => sum + slot.dials, 0);
}
