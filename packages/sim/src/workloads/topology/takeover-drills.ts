/**
 * Takes shared directories through each kind of takeover while all processes have a write in flight
 * and a watch open. The cluster is healthy, so no other fault excuses a delay or frees a stuck call.
 */
import { isTransient } from '@quorate/client/internal';
import { chance, logUniform, pick, shuffled } from '../../cluster/random.ts';
import type { MarkReached } from '../../cluster/sometimes.ts';
import type { WorkloadContext } from '../workload.ts';
import type { AppHost } from './app-host.ts';
import { retriesEveryWrite } from './calm.ts';
import type { EmbeddedTopology } from './embedded-topology.ts';
import type { EmbeddedHandle, HostedApp } from './hosted-app.ts';
import { ServiceCheck, serviceMsMax } from './service-check.ts';

const exits = ['is killed', 'closes', 'is killed while it closes', 'freezes and is killed'] as const;
/** Calls wait 10 s for a takeover, which includes this freeze. */
const freezeMsMax = 2_000;

export class TakeoverDrills {
  readonly #context: WorkloadContext;
  readonly #topology: EmbeddedTopology;
  readonly #service: ServiceCheck;
  readonly #interrupted: MarkReached;

  constructor(context: WorkloadContext, topology: EmbeddedTopology) {
    const { cluster } = context;
    this.#context = context;
    this.#topology = topology;
    this.#service = new ServiceCheck(cluster);
    this.#interrupted = cluster.sometimes.declare('shared-directory: a takeover is interrupted', 20);
  }

  async run(): Promise<void> {
    const { random } = this.#context;
    const { hosts, apps } = this.#topology;
    await this.#service.expect(apps, 'before a takeover');
    for (const exit of shuffled(random, exits).slice(0, hosts.length === 1 ? exits.length : 1)) {
      await this.#takeOver(pick(random, hosts), exit);
      await this.#service.expect(apps, `after an owner ${exit}`);
      await this.#topology.probe();
    }
    this.#service.close();
  }

  async #takeOver({ apps }: AppHost, exit: (typeof exits)[number]): Promise<void> {
    const { cluster, scheduler, random, trace } = this.#context;
    const owner = apps.find(({ holdsLock }) => holdsLock)!;
    const { process: exiting } = owner.handle!;
    const pending = new Set(apps.flatMap(({ handle }) => handle ?? []));
    const state = { isOver: false };
    for (const handle of pending) {
      const done = (): boolean => pending.delete(handle);
      handle.process.guard(() => cluster.spawn(this.#keepWriting(handle, state).then(done)))();
    }
    await scheduler.sleep(logUniform(random, 1, 20));
    trace.addFault(`the owner ${owner.name} ${exit}`);
    if (exit === 'closes' || exit === 'is killed while it closes') owner.close();
    if (exit === 'freezes and is killed') owner.pause(freezeMsMax);
    if (exit !== 'is killed') await scheduler.sleep(logUniform(random, 1, owner.isPaused ? freezeMsMax : 200));
    if (exit !== 'closes' && exiting.alive) owner.crash();
    state.isOver = true;
    await cluster.waitFor(() => (exiting.alive ? `${owner.name} to exit` : undefined), serviceMsMax);
    if (chance(random, 40)) await this.#killSuccessor(apps);
    await cluster.waitFor(() => {
      const waiting = [...pending].find((handle) => !handle.isClosing());
      return waiting && `a write through ${waiting.id} to end after an owner ${exit}`;
    }, serviceMsMax);
  }

  async #keepWriting(handle: EmbeddedHandle, state: { readonly isOver: boolean }): Promise<void> {
    const { config, members } = this.#context.cluster;
    // With more members, a takeover could also need an election.
    const mayFail = members.length > 1 || !retriesEveryWrite(config);
    try {
      for (let left = 20; left > 0 && !state.isOver; left--) await this.#service.put(handle);
    } catch (error) {
      if (!handle.isClosing() && !(mayFail && isTransient(error))) throw error;
    }
  }

  async #killSuccessor(apps: readonly HostedApp[]): Promise<void> {
    const { cluster, scheduler, random, trace } = this.#context;
    const owner = (): HostedApp | undefined => apps.find(({ holdsLock }) => holdsLock);
    await cluster.waitFor(() => (owner() === undefined ? 'a new owner' : undefined), serviceMsMax);
    await scheduler.sleep(random.below(50));
    trace.addFault(`the next owner ${owner()?.name} is killed`);
    owner()?.crash();
    this.#interrupted();
  }
}
