/**
 * Checks the replicated state while faults are still going on, before an expiry or a restart can
 * hide a difference. All members must have the same state at each log index, and a member's memory
 * must equal what a restart would rebuild from its store.
 */
import type { CrashPointName, Random } from '@quorate/base';
import type { Member, StateMachine } from '@quorate/server';
import { getOrInsert } from './maps.ts';
import { rebuildState } from './replay.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { SimMember } from './sim-member.ts';
import type { MarkReached } from './sometimes.ts';
import { differingParts, indexParts, memoryParts, type StateParts, summaryParts } from './state-parts.ts';

/** At the other log indexes, only the sizes and revisions are compared. */
const fullComparisonInterval = 32;
/** Maximum number of restored states that a seed rebuilds, because each rebuild scans the store. */
const restoresMax = 4;

export class StateMonitor {
  readonly #cluster: SimCluster;
  readonly #random: Random;
  /** The state of the first member that reached each index, by cluster ID, number of forks and index. */
  readonly #reference = new Map<string, { readonly name: string; readonly parts: StateParts }>();
  /** The states that have been rebuilt, or that started empty. */
  readonly #trusted = new WeakSet<StateMachine>();
  readonly #rebuiltRestore: MarkReached;
  /** Declared with the first write session, because most workloads have none. */
  #rebuiltSessions: MarkReached | undefined;
  #commitCount = 0;
  #restoreCount = 0;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#random = cluster.fork('state monitor');
    this.#rebuiltRestore = cluster.sometimes.declare('state: a restored state is compared with its store', 15);
    cluster.onCrashPoint = (host, name) => this.#reached(host, name);
  }

  /** Compares a member's memory with the state rebuilt from its store, unless rows are staged. */
  async compareWithStore(host: SimMember): Promise<string[]> {
    const member = committed(host);
    if (member === undefined) return [];
    const { name, config } = host;
    const { state, identity } = member;
    const actual = { ...memoryParts(state), ...indexParts(state) };
    const index = state.applyLoop.appliedIndex;
    this.#rebuiltSessions?.(state.sessions.count > 0);
    const rebuilt = await rebuildState(config, identity.memberId, state.backend);
    const expected = { ...memoryParts(rebuilt), ...indexParts(rebuilt) };
    rebuilt.store.close();
    return differingParts(actual, expected).map(
      (part) => `at index ${index}, the memory and the store of ${name} differ in ${part}`,
    );
  }

  #reached(host: SimMember, name: CrashPointName): void {
    if (name === 'applyBeforeEntry') this.#compareWithOthers(host);
    // Once the commit has taken the staged rows, the store has the results of the write sessions.
    else if (name === 'backendBeforeCommit') this.#cluster.scheduler.after(0, () => this.#sample(host));
  }

  #compareWithOthers(host: SimMember): void {
    const member = inspectable(host);
    const { isForked, forkCount } = this.#cluster.network;
    if (member === undefined || isForked) return;
    const { state, identity } = member;
    const index = state.applyLoop.appliedIndex;
    if (state.store.currentRevision === 1) this.#trusted.add(state);
    if (state.sessions.count > 0)
      this.#rebuiltSessions ??= this.#cluster.sometimes.declare('state: write sessions are rebuilt from a store', 5);
    const parts = index % fullComparisonInterval === 0 ? memoryParts(state) : summaryParts(state);
    const key = `${identity.clusterId} ${forkCount} ${index}`;
    const first = getOrInsert(this.#reference, key, () => ({ name: host.name, parts }));
    const [part] = differingParts(parts, first.parts);
    if (part === undefined) return;
    const other = first.name === host.name ? 'its earlier process' : first.name;
    this.#cluster.scheduler.report(`at index ${index}, ${host.name} and ${other} differ in ${part}`);
  }

  #sample(host: SimMember): void {
    const member = committed(host);
    if (member === undefined) return;
    const isRestored = !this.#trusted.has(member.state) && this.#restoreCount < restoresMax;
    // The nth commit is sampled with a probability of about 1/n, which bounds the cost.
    if (!isRestored && this.#random.below(++this.#commitCount + 10) > 0) return;
    if (isRestored) this.#restoreCount++;
    this.#rebuiltRestore(isRestored);
    this.#trusted.add(member.state);
    this.#cluster.spawn(this.compareWithStore(host).then(([violation]) => this.#cluster.scheduler.report(violation)));
  }
}

function committed(host: SimMember): Member | undefined {
  const member = inspectable(host);
  return member?.state.backend.stagedCount === 0 ? member : undefined;
}

/** Returns the host's member if it is between two log entries, and no fault corrupted its store. */
function inspectable({ running, volume }: SimMember): Member | undefined {
  const isIntact = running?.isServing === true && volume.defect === undefined;
  return isIntact && !running.state.applyLoop.isWithinEntry ? running : undefined;
}
