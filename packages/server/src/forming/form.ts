/**
 * Discovers the cluster on a member's first startup (`--bootstrap-expect`, `--join`). Polls the
 * peers until it can either bootstrap a new cluster or join a running one. It never bootstraps
 * while it sees a running cluster or is contacted by one, and it writes only the discovery file.
 */

import { isAtLeast, release } from '@quorate/apply';
import type { Clock } from '@quorate/base';
import { type Backoff, backoffDelayMs, formatId, noMember, randomId, sleep, unlessAborted } from '@quorate/base';
import { FormingState, Founder, type Founding, type JoinAnswer, Status } from '@quorate/proto';
import { StatusError } from '@quorate/rpc';
import { type SettingNames, settingNamesOf } from '../common/setting-names.ts';
import { StartError } from '../common/start-error.ts';
import type { FormingSettings, InitialMember, MemberConfig } from '../config.ts';
import { computeMemberId, initialClusterId, isBootstrappedBy, isVoterReplacementId } from '../membership/member-ids.ts';
import type { FormingPeers, PeerIdentity, RemoteInfo } from '../peers/peer-transport.ts';
import type { Runtime } from '../runtime.ts';
import { nextStep, type Promised } from './agreement.ts';
import { type FormingNote, readNote, writeNote } from './forming-note.ts';
import { isReplacedBy, type Joiner } from './join-rules.ts';
import { PeerSearch, type Sighting } from './peer-search.ts';
import { WaitingLog } from './waiting-log.ts';

/** The identity and initial membership of a new member. */
export interface FirstStart {
  readonly identity: PeerIdentity;
  /** Initial members of the new cluster. Undefined if the member joins with an empty log. */
  readonly founders: readonly InitialMember[] | undefined;
}

/** Delay between discovery rounds. It grows while the reason for waiting stays the same. */
const roundBackoff: Backoff = { initialMs: 250, maxMs: 2_000, factor: 1.2 };
/** Timeout for a join request, including the leader's membership changes. */
const joinLimitMs = 15_000;

/**
 * Resolves once the member has an identity, without a timeout. Rejects with StartError if the
 * cluster rejects the member permanently, or with the abort reason of Runtime.startSignal.
 */
export async function form(config: MemberConfig, runtime: Runtime): Promise<FirstStart> {
  const { disk, random, peers } = runtime;
  if (peers.forming === undefined || config.forming === undefined) throw new StartError('this member has no peers');
  const note = (await readNote(disk)) ?? { incarnation: randomId(random) };
  // The incarnation must be durable before peers see it.
  await writeNote(disk, note);
  return new Forming(config, config.forming, runtime, peers.forming, note).run();
}

class Forming {
  readonly #config: MemberConfig;
  readonly #settings: FormingSettings;
  readonly #runtime: Runtime;
  readonly #names: SettingNames;
  readonly #peers: FormingPeers;
  readonly #own: Founder;
  readonly #search: PeerSearch;
  readonly #calls: ClusterCalls;
  readonly #log: WaitingLog;
  #note: FormingNote;
  #seen: bigint[] = [];
  #reason = '';
  #retries = 0;

  constructor(
    config: MemberConfig,
    settings: FormingSettings,
    runtime: Runtime,
    peers: FormingPeers,
    note: FormingNote,
  ) {
    const { name, initialCluster } = config;
    const peerUrls = initialCluster.find((member) => member.name === name)?.peerUrls ?? [];
    this.#config = config;
    this.#settings = settings;
    this.#runtime = runtime;
    this.#names = settingNamesOf(runtime);
    this.#peers = peers;
    this.#note = note;
    this.#own = Founder.create({ name, peerUrls: [...peerUrls].sort(), incarnation: note.incarnation });
    this.#search = new PeerSearch({ own: this.#own, peers, findPeers: runtime.findPeers });
    this.#calls = new ClusterCalls(runtime.clock);
    this.#log = new WaitingLog(runtime);
  }

  async run(): Promise<FirstStart> {
    const { clock, startSignal } = this.#runtime;
    this.#peers.answer({
      state: () => this.#state(),
      calledFrom: (urls) => this.#search.calledFrom(urls),
      calledByCluster: (caller) => this.#calls.record(caller),
    });
    for (;;) {
      startSignal?.throwIfAborted();
      const sighting = await this.#search.look(this.#note.promised?.founding.founders ?? []);
      startSignal?.throwIfAborted();
      const { running } = sighting;
      const start = running.length > 0 ? await this.#join(running) : await this.#found(sighting);
      if (start !== undefined) return start;
      const pause = sleep(clock, backoffDelayMs(roundBackoff, this.#retries));
      await (startSignal === undefined ? pause : unlessAborted(pause, startSignal));
    }
  }

  #waits(reason: string): void {
    this.#retries = reason === this.#reason ? this.#retries + 1 : 0;
    this.#reason = reason;
    this.#log.waits(reason);
  }

  #state(): FormingState {
    const { initialClusterToken: token } = this.#config;
    const { expected, isStatic = false } = this.#settings;
    const promise = this.#note.promised?.founding;
    const acceptsUniqueClusterId = !isStatic;
    return FormingState.create({ own: this.#own, expected, token, seen: this.#seen, promise, acceptsUniqueClusterId });
  }

  /** Takes one step toward bootstrapping. Returns undefined until the members have agreed. */
  async #found({ others, doubts }: Sighting): Promise<FirstStart | undefined> {
    this.#seen = [this.#own, ...others.map((other) => other.own!)].map(({ incarnation }) => incarnation);
    const caller = this.#calls.recentCaller;
    if (caller !== undefined) {
      this.#waits(
        `a member of an existing cluster is connecting to this address from ${caller}, so no new cluster is bootstrapped. To join it, add ` +
          `one of its members to ${this.#names.join}; if it has lost quorum, recover it first. If it is obsolete, stop its members`,
      );
      return undefined;
    }
    if (this.#settings.expected === 0) {
      this.#waits(`no running member of the cluster found; ${doubts.join('; ')}`);
      return undefined;
    }
    const { promised } = this.#note;
    const step = nextStep({ own: { ...this.#state(), own: this.#own }, promised, others, doubts, names: this.#names });
    if (step.at === 'wait') this.#waits(step.reason);
    else if (!this.#calls.hasListenedLongEnough) this.#retries = 0;
    else if (step.at === 'promise') await this.#write({ ...this.#note, promised: step.promised });
    else return this.#founding(step.founding);
    return undefined;
  }

  #founding({ founders, uniqueClusterId }: Founding): FirstStart {
    const { initialClusterToken: token } = this.#config;
    const names = founders.map(({ name }) => name).join();
    const clusterId = initialClusterId(founders, token, uniqueClusterId);
    const facts = { members: names, cluster: formatId(clusterId), uniqueClusterId };
    this.#runtime.logger.info('all members agreed; bootstrapping a new cluster', facts);
    const { peerUrls, incarnation } = this.#own;
    return { identity: { clusterId, memberId: computeMemberId(peerUrls, token), incarnation }, founders };
  }

  /** Requests a member ID from the running cluster. Returns undefined if it must be retried. */
  async #join(found: readonly RemoteInfo[]): Promise<FirstStart | undefined> {
    const running = found.filter((info) => !this.#gaveUp(info));
    if (running.length === 0) {
      this.#log.waits(
        'a member is running on a data directory that was missing when the others agreed to bootstrap without it: start it ' +
          'on its newer directory. If the cluster never started, move the data directories of all members aside',
      );
      return undefined;
    }
    const newest = running.reduce((best, info) => (info.appliedIndex > best.appliedIndex ? info : best));
    const stranger = running.find(({ clusterId }) => clusterId !== newest.clusterId);
    if (stranger !== undefined) {
      const ids = [newest, stranger].map(({ clusterId }) => formatId(clusterId)).join(' and ');
      this.#waits(
        `the peer addresses belong to different clusters, ${ids}: stop the unwanted one, and keep all data directories`,
      );
      return undefined;
    }
    this.#mustBeNewEnough(newest);
    const known = running.find((info) => this.#foundedIn(info) !== undefined);
    if (known !== undefined) return this.#begin(known, this.#foundedIn(known)!);
    const answer = await this.#askLeader(newest);
    if (typeof answer === 'string') this.#waits(answer);
    else if (answer.final) throw new StartError(answer.reason);
    else if (answer.id !== noMember) return this.#begin(newest, answer.id);
    else this.#waits(answer.notLeader ? 'the cluster has no leader' : answer.reason);
    return undefined;
  }

  /**
   * Whether the peer bootstrapped with a member list that this member has since replaced. Joining
   * it could give both lists a quorum. If the peer has a leader, joining is safe: a quorum never
   * promised the newer list.
   */
  #gaveUp({ leader, members }: RemoteInfo): boolean {
    const givenUp = this.#note.promised?.givenUp ?? [];
    return leader === noMember && members.some(({ incarnation }) => givenUp.includes(incarnation));
  }

  #mustBeNewEnough({ neededVersion }: RemoteInfo): void {
    const { version } = this.#runtime.release ?? release;
    if (isAtLeast(version, neededVersion)) return;
    throw new StartError(
      `the cluster needs ${this.#names.program} ${neededVersion} or later, but this is ${version}: upgrade this member`,
    );
  }

  /**
   * Returns the voter ID that is bound to this data directory, if any. A learner must still contact
   * the leader, which may have been interrupted before it removed the replaced member.
   */
  #foundedIn({ members }: RemoteInfo): bigint | undefined {
    return members.find(({ incarnation, isLearner }) => incarnation === this.#own.incarnation && !isLearner)?.id;
  }

  /** Sends a join request to the leader. Returns its response, or the reason for the failure. */
  async #askLeader({ clusterId, leader, members }: RemoteInfo): Promise<JoinAnswer | string> {
    const urls = members.find(({ id }) => id === leader)?.peerUrls;
    if (urls === undefined) return 'the cluster has no leader: a quorum of its members must be running';
    const { name, peerUrls, incarnation } = this.#own;
    const joiner: Joiner = { name, peerUrls, incarnation, replaces: this.#settings.rejoins };
    const voters = members.filter(({ isLearner }) => !isLearner);
    // Leaders before 0.10.0 do not tag the ID of a voter's replacement, so infer it here too.
    const wasVoter = voters.length < this.#settings.expected || voters.some((voter) => isReplacedBy(voter, joiner));
    if (wasVoter && this.#note.wasVoter !== true) await this.#write({ ...this.#note, wasVoter });
    const ask = { name, peerUrls, incarnation, replace: this.#settings.rejoins };
    const reasons: string[] = [];
    for (const url of urls) {
      try {
        return await this.#peers.join(url, { clusterId, memberId: leader }, ask, joinLimitMs);
      } catch (error) {
        const isOld = error instanceof StatusError && error.status === Status.UNIMPLEMENTED;
        const reason = isOld ? 'it runs an earlier version that cannot admit this member: upgrade it' : String(error);
        reasons.push(`the join request to the leader at ${url} failed: ${reason}`);
      }
    }
    return reasons.join('; ');
  }

  /**
   * Starts as member `memberId` of a running cluster. If this member promised to bootstrap that
   * cluster, it writes the initial log like the other initial members, which may need it for
   * quorum.
   */
  async #begin({ clusterId, members }: RemoteInfo, memberId: bigint): Promise<FirstStart> {
    const { incarnation } = this.#own;
    const identity = { clusterId, memberId, incarnation };
    const founders = this.#note.promised?.founding.founders;
    const isFounded = founders?.every((one) => members.some((member) => member.incarnation === one.incarnation));
    const { initialClusterToken: token } = this.#config;
    if (founders !== undefined && isFounded && isBootstrappedBy(clusterId, founders, token)) {
      return { identity, founders };
    }
    // Clear the promise, or a restart would mistake the empty log for an interrupted bootstrap.
    const wasVoter = this.#note.wasVoter === true || isVoterReplacementId(memberId);
    await this.#write({ ...this.#note, promised: undefined, wasVoter });
    this.#runtime.logger.info('joining the cluster', { cluster: formatId(clusterId), member: formatId(memberId) });
    return { identity, founders: undefined };
  }

  async #write(note: FormingNote & { readonly promised?: Promised | undefined }): Promise<void> {
    await writeNote(this.#runtime.disk, note);
    this.#note = note;
  }
}

/** Members redial an unreachable peer at least once per second. */
const listenMs = 1_500;
/** Covers a caller whose connection attempt times out (5 s) before it redials. */
const rememberMs = 10_000;
/** Limits the caller's address, which is untrusted input that gets logged. */
const callerLengthMax = 200;

class ClusterCalls {
  readonly #clock: Clock;
  readonly #startedMs: number;
  #last: { readonly caller: string; readonly atMs: number } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#startedMs = clock.nowMs();
  }

  /** Whether a running cluster would have connected to this member by now. */
  get hasListenedLongEnough(): boolean {
    return this.#clock.nowMs() - this.#startedMs >= listenMs;
  }

  /** The address of a cluster member that connected recently. */
  get recentCaller(): string | undefined {
    const last = this.#last;
    return last !== undefined && this.#clock.nowMs() - last.atMs < rememberMs ? last.caller : undefined;
  }

  /**
   * Keeps the same caller for as long as it keeps connecting, so that the logged reason is stable.
   */
  record(address: string): void {
    const caller = address.slice(0, callerLengthMax);
    const nowMs = this.#clock.nowMs();
    const last = this.#last;
    if (last === undefined || last.caller === caller || nowMs - last.atMs >= listenMs)
      this.#last = { caller, atMs: nowMs };
  }
}
