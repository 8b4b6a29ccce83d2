/**
 * The pool of a Client. It replaces connections that stall, checks those on which calls or streams
 * wait, and leaves one that cannot serve as soon as another one can. See docs/internals/failover.md
 * for the invariants.
 */
import type { Backoff, Timer } from '@quorate/base';
import { Status } from '@quorate/proto';
import { RpcError } from '../common/errors.ts';
import type { OpenChannel } from '../transport/channel.ts';
import { parseEndpoint } from '../transport/endpoint.ts';
import { Connection, type Departure, Dialer } from './connection.ts';
import { EndpointPool, type PoolOptions } from './endpoint-pool.ts';
import type { Flight, FlightKind } from './flights.ts';
import type { Credentials } from './login.ts';
import { type ProbeKind, Probes, slowCallMs } from './probes.ts';

export interface FailoverOptions extends PoolOptions {
  readonly endpoints: readonly string[];
  readonly open: OpenChannel;
  readonly dialTimeoutMs: number;
  /** Returns the metadata of the current login. */
  readonly credentials: () => Credentials;
}

/** The results of a probe for which calls leave a connection, and the messages of their errors. */
const faults = {
  leaderless: 'the member has lost contact with the leader',
  stalled: 'the member cannot serve linearizable reads',
  unreachable: 'the member is not responding',
} as const;

type Fault = keyof typeof faults;
type Health = Fault | 'serving' | 'slow' | 'connecting' | 'unknown';

const backoff: Backoff = { initialMs: 50, maxMs: 3_000 };
/** An interrupted Lock loses its place in the queue, so it waits out this many checks of a member that may only be slow. */
const parkedStalledChecksMax = 3;
/** For the same reason, this many further probes in a row must confirm that its member has no leader. */
const parkedLeaderProbes = 8;
/** A retired connection that has been silent for as long as two probes needs no further one. */
const silenceMaxMs = 4_000;
/** Most elections are over by then. */
const firstTrialAfterMs = 2_000;
const trialIntervalMaxMs = 10_000;
/** Time for a check to judge a new connection, from its first call or probe. */
const graceMs = 5_000;
/** A redial may lead back to the faulty member, which a further timeout leaves sooner than a check. This many do so in a row. */
const streakMax = 5;

export class FailoverPool extends EndpointPool {
  readonly #options: FailoverOptions;
  /** Endpoints outside the configured list, to which calls were pinned. */
  readonly #unlisted: Dialer[] = [];
  #timer: Timer | undefined;
  /** Set while checks find no connection that serves. */
  #outage: { readonly beganMs: number; lastTrialMs: number; trials: number } | undefined;

  constructor(options: FailoverOptions) {
    super(options.endpoints.map(parseEndpoint), backoff, options);
    this.#options = options;
  }

  pin(written: string): Dialer {
    const endpoint = parseEndpoint(written);
    const known = [...this.dialers, ...this.#unlisted].find((dialer) => dialer.endpoint.text === endpoint.text);
    if (known !== undefined) return known;
    const dialer = new Dialer(endpoint);
    this.#unlisted.push(dialer);
    return dialer;
  }

  track(connection: Connection, kind: FlightKind, departure: Departure): Flight {
    const flight = connection.begin(kind, departure);
    if (flight.isMonitored) this.#schedule();
    return flight;
  }

  doubt({ probes }: Connection, hasWaited = false): void {
    if (probes === undefined) return;
    if (hasWaited) {
      const beganMs = this.clock.nowMs() - firstTrialAfterMs;
      this.#outage = { beganMs, lastTrialMs: beganMs, trials: 0 };
    }
    probes.hasFailedCall = true;
    this.#schedule();
  }

  timedOut(connection: Connection, { kind, sentMs, sequence }: Flight): void {
    this.doubt(connection);
    if (this.#hasGrace(connection, sentMs)) return;
    // A faulty connection may still respond to probes. It is therefore also replaced if no call or
    // stream has had a response on it since this call began, unless an outage explains that.
    const isUnexplained = connection.state === 'serving' && this.#outage === undefined;
    if (connection.isSilentSince(sentMs)) this.stalled(connection);
    else if (isUnexplained && connection.flightsAtResponse <= sequence) {
      // A parked call may only be waiting for its turn, so the other endpoints take over until the check.
      if (kind === 'parked' && this.dialers.length > 1 && connection.probes !== undefined) connection.mark('avoided');
      else this.#replace(connection);
    }
  }

  /** Replaces the connection, and keeps calls off the others until they respond. */
  stalled(connection: Connection): void {
    // The stall that made this connection a suspect has already had the other connections probed.
    const wasSuspect = connection.state === 'suspect';
    if (!this.#replace(connection) || wasSuspect) return;
    for (const { connection: other } of this.dialers) {
      if (other?.state !== 'serving' || other.probes === undefined || !other.channel.isConnected) continue;
      other.mark('suspect');
      void this.#probe(other, 'leader');
    }
  }

  redial(connection: Connection): void {
    // The endpoint may be a single member, which still serves other calls.
    if (connection.streak < streakMax || !this.#isNew(connection)) this.#replace(connection, true);
  }

  override close(error: () => unknown): void {
    this.#timer?.cancel();
    super.close(error);
  }

  protected override connectionOf(dialer: Dialer, nowMs: number): Connection | undefined {
    const { connection, downUntilMs } = dialer;
    const sinceMs = nowMs - this.#options.dialTimeoutMs - 1;
    const isSilent = connection?.isSilentSince(sinceMs) === true && downUntilMs <= nowMs;
    // An unanswered probe does not cost a client its only connection.
    if (isSilent && (this.dialers.length > 1 || connection.hasCalledBy(sinceMs))) this.stalled(connection);
    return super.connectionOf(dialer, nowMs);
  }

  protected connect(dialer: Dialer): Promise<void> {
    const connection = dialer.connection ?? this.#open(dialer);
    dialer.connection = connection;
    // The dial that timed out continues, but it may have reached a frozen member.
    if (dialer.lastDial === 'timedOut' && connection.probes !== undefined) {
      void this.#dialTrial(dialer).then((trial) => trial && this.#decide(trial, !dialer.isConnected));
    }
    return connection.connect(this.#options.dialTimeoutMs, undefined);
  }

  #open(dialer: Dialer, isTrial = false, seeksMember = isTrial): Connection {
    const { open, dialTimeoutMs } = this.#options;
    const channel = open(dialer.endpoint, seeksMember);
    const probes = this.dialers.includes(dialer) ? new Probes(channel, dialTimeoutMs) : undefined;
    const connection = new Connection(dialer, channel, probes);
    if (dialer.connection !== undefined && connection.probes !== undefined) {
      connection.mark('avoided');
      connection.openedMs = this.clock.nowMs();
      connection.streak = isTrial ? streakMax : this.#isNew(dialer.connection) ? dialer.connection.streak + 1 : 1;
    }
    this.connections.add(connection);
    return connection;
  }

  /** Returns true if the connection outlasts the timeout of an attempt that began at `sentMs`. */
  #hasGrace(connection: Connection, sentMs: number): boolean {
    const { streak, openedMs, firstUsedMs = sentMs, connectedMs = firstUsedMs } = connection;
    if (streak < 2 || !this.#isNew(connection)) return false;
    // An attempt that had less time than the dial took says nothing about the connection.
    return streak >= streakMax || this.clock.nowMs() - sentMs < connectedMs - openedMs;
  }

  #isNew({ firstUsedMs }: Connection): boolean {
    return firstUsedMs === undefined || this.clock.nowMs() - firstUsedMs < graceMs;
  }

  /** Returns false if the connection is already replaced or being dialed. */
  #replace(connection: Connection, seeksMember = false): boolean {
    const { dialer } = connection;
    // Calls can outlive a closed client, and a connection opened for them would leak.
    if (dialer.connection !== connection || this.isClosed) return false;
    if (dialer.lastDial === 'pending') {
      this.responded(connection);
      return false;
    }
    this.#retire(connection);
    dialer.connection = this.#open(dialer, false, seeksMember);
    this.dial(dialer);
    return true;
  }

  #retire(connection: Connection): void {
    connection.retire(() => this.connections.delete(connection));
  }

  /** Resolves with a further connection to the endpoint, which the caller must pass to {@link #decide}. Never rejects. */
  async #dialTrial(dialer: Dialer, timeoutMinMs = 0): Promise<Connection | undefined> {
    let trial: Connection | undefined;
    try {
      trial = this.#open(dialer, true);
      await trial.connect(Math.max(this.#options.dialTimeoutMs, timeoutMinMs), undefined);
      if (trial.channel.isConnected) return trial;
    } catch (error) {
      this.#options.onFailure?.(dialer.endpoint, error);
    }
    if (trial !== undefined) this.#retire(trial);
    return undefined;
  }

  /** Makes a trial connection the current one of its endpoint, or closes it. */
  #decide(trial: Connection, isNeeded: boolean): void {
    const { dialer } = trial;
    this.#retire(isNeeded ? dialer.connection! : trial);
    if (!isNeeded) return;
    dialer.connection = trial;
    dialer.lastDial = 'connected';
    dialer.resetBackoff();
    this.wake();
  }

  #schedule(): void {
    if (this.#timer !== undefined || this.isClosed) return;
    this.#timer = this.clock.after(slowCallMs, this.#tick);
    this.#timer.unref?.();
  }

  readonly #tick = (): void => {
    this.#timer = undefined;
    for (const connection of [...this.connections]) {
      const { probes, flights, state, dialer } = connection;
      if (probes === undefined) continue;
      if (probes.hasFailedCall || connection.hasMonitoredFlights) this.#schedule();
      const isAvoided = state === 'avoided' && dialer.connection === connection;
      const kind = probes.beginCheck(this.clock.nowMs(), flights.all, isAvoided);
      if (kind !== undefined) void this.#check(connection, probes, kind);
    }
  };

  async #check(connection: Connection, probes: Probes, kind: ProbeKind): Promise<void> {
    const beganMs = this.clock.nowMs();
    let health = await this.#probe(connection, kind);
    // An endpoint that is down gets no new calls, so only those in flight need an alternative.
    if (isFault(health) && (health !== 'unreachable' || connection.hasMonitoredFlights)) {
      const existing = await this.#findServing(connection);
      const trial = existing ? undefined : await this.#tryNewConnection(beganMs);
      const hasAlternative = existing || trial !== undefined;
      // Check again within a second while anything waits, because a keep-alive's lease is running out.
      // A client whose calls are rare and short must get as far as its first trial too.
      const awaitsTrial = this.#outage?.trials === 0 && connection.channel.isConnected;
      if (!hasAlternative && (connection.hasMonitoredFlights || awaitsTrial)) this.doubt(connection);
      // The second probe rules out that an election has ended in between.
      health = hasAlternative ? await this.#probe(connection, kind) : 'unknown';
      if (trial !== undefined) {
        // Every other connection has just failed its probe too.
        if (isFault(health)) for (const { connection: other } of this.dialers) if (other?.probes) other.mark('avoided');
        // If the connection was replaced during the check, its successor may have reached the same member.
        const isUntested = connection.state === 'retired' && trial.dialer.connection!.state === 'avoided';
        this.#decide(trial, isFault(health) || isUntested);
      }
    }
    const stalledChecks = probes.endCheck(beganMs, health === 'stalled');
    // A new connection says nothing about its member.
    if (health !== 'connecting' && connection.state !== 'suspect')
      connection.mark(health === 'leaderless' || health === 'stalled' || health === 'slow' ? 'avoided' : 'serving');
    if (!isFault(health) || this.isClosed) return;
    evacuate(connection, health, ['retriable', 'stream']);
    const movesParked =
      health === 'leaderless' ? await this.#staysLeaderless(connection) : stalledChecks > parkedStalledChecksMax;
    if (movesParked && !this.isClosed) evacuate(connection, health, ['parked']);
  }

  /** Rules out that the probes of a connection with parked calls reach different members, as behind an HTTP/2 proxy. */
  async #staysLeaderless(connection: Connection): Promise<boolean> {
    if (!connection.flights.all.some(({ kind }) => kind === 'parked')) return false;
    for (let i = 0; i < parkedLeaderProbes; i++)
      if ((await this.#probe(connection, 'leader')) !== 'leaderless') return false;
    return true;
  }

  /** Resolves with true as soon as the current connection of an endpoint, other than `faulty`, is found to serve. */
  #findServing(faulty: Connection): Promise<boolean> {
    return new Promise((resolve) => {
      const probes = this.dialers.map(async (dialer) => {
        const other = dialer.connection;
        if (other === undefined) this.#dialIfDue(dialer);
        else if (other !== faulty && (await this.#serves(other))) resolve(true);
      });
      void Promise.all(probes).then(() => resolve(false));
    });
  }

  /** Resolves with a trial connection that serves, unless it is too early for another dial. */
  async #tryNewConnection(failingSinceMs: number): Promise<Connection | undefined> {
    const nowMs = this.clock.nowMs();
    // An idle client does not see its outage end.
    if (this.#outage === undefined || nowMs - this.#outage.lastTrialMs > 2 * trialIntervalMaxMs)
      this.#outage = { beganMs: failingSinceMs, lastTrialMs: failingSinceMs, trials: 0 };
    const outage = this.#outage;
    const intervalMs =
      outage.trials === 0 ? firstTrialAfterMs : Math.min((nowMs - outage.beganMs) / 4, trialIntervalMaxMs);
    // The other endpoints are being dialed anyway.
    const dialers = this.dialers.filter(({ isConnected, connection }) => isConnected && connection!.probes);
    if (nowMs - outage.lastTrialMs < intervalMs || dialers.length === 0 || this.isClosed) return undefined;
    outage.lastTrialMs = nowMs;
    // A handshake on a slow link can take longer than the dial timeout.
    const timeoutMinMs = Math.min(nowMs - outage.beganMs, 2 * this.#options.dialTimeoutMs);
    const trial = await this.#dialTrial(dialers[outage.trials++ % dialers.length]!, timeoutMinMs);
    if (trial === undefined || (await this.#serves(trial))) return trial;
    this.#decide(trial, false);
    return undefined;
  }

  async #serves(connection: Connection): Promise<boolean> {
    if ((await this.#probe(connection, 'read')) !== 'serving') return false;
    connection.mark('serving');
    return true;
  }

  /** Probes a connection, and replaces it if it does not respond. */
  async #probe(connection: Connection, kind: ProbeKind): Promise<Health> {
    const { channel, dialer, probes } = connection;
    if (probes === undefined || this.isClosed) return 'unknown';
    const sentMs = this.clock.nowMs();
    if (!channel.isConnected) {
      if (!dialer.isConnected) this.#dialIfDue(dialer);
      return dialer.isDown ? 'unreachable' : 'connecting';
    }
    connection.expectResponse(sentMs);
    if (connection.state === 'retired' && connection.isUnreachableSince(sentMs - silenceMaxMs)) return 'unreachable';
    const result = await probes.leader();
    connection.expectResponse(this.clock.nowMs());
    if (result !== 'timedOut' || !connection.isSilentSince(sentMs)) this.responded(connection);
    // A client's only connection is kept until a trial connection serves.
    else if (this.dialers.length > 1) this.stalled(connection);
    if (result === 'timedOut') return connection.isUnreachableSince(sentMs) ? 'unreachable' : 'slow';
    const health = result === 'serving' && kind === 'read' ? await probes.read(this.#options.credentials()) : result;
    if (health === 'serving' && kind === 'read') this.#outage = undefined;
    return health;
  }

  #dialIfDue(dialer: Dialer): void {
    if (dialer.downUntilMs <= this.clock.nowMs() && !this.isClosed) this.dial(dialer);
  }
}

function isFault(health: Health): health is Fault {
  return health in faults;
}

/** Interrupts attempts as if their connection had been lost. */
function evacuate({ flights, dialer }: Connection, fault: Fault, kinds: readonly FlightKind[]): void {
  const failure = { status: Status.UNAVAILABLE, details: faults[fault], endpoint: dialer.endpoint.text, sent: true };
  flights.interrupt(
    ({ kind, isMonitored }) => isMonitored && kinds.includes(kind),
    () => new RpcError(failure),
  );
}
