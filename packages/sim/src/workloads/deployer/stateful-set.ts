/**
 * A rolling update of a StatefulSet with `podManagementPolicy: Parallel`. Its controller walks down
 * from the highest ordinal, and stops at the first pod that is outdated, which it deletes, or not
 * ready. It never looks at the lower ones, so a change of the target revision deletes a second pod
 * while the first is still down.
 */
import { logUniform } from '../../cluster/random.ts';
import { Volume } from '../../cluster/volume.ts';
import type { Container } from './container.ts';
import type { OperationContext } from './operation.ts';

interface Pod {
  container: Container;
  revision: 'old' | 'new';
}

/** Empty disks survive only if the first pod is back before `leave()` times out on the second. */
const pullMsMax = 6_000;

/** Starts a rollout, and runs `kubectl rollout undo` while its second or third pod is replaced. */
export async function revertRollout({ site, random, code }: OperationContext, keepsDisks: boolean): Promise<void> {
  const { cluster } = site;
  const pods = site.containers.map((container): Pod => ({ container, revision: 'old' }));
  const undoAt = pods.at(-2 - random.below(2))!;
  let target: Pod['revision'] = 'new';
  const undo = (): void => {
    cluster.trace.addFault('the rollout is undone');
    target = 'old';
  };
  const replace = async (pod: Pod): Promise<void> => {
    const { container } = pod;
    if (pod === undoAt && target === 'new') cluster.scheduler.after(logUniform(random, 100, pullMsMax), undo);
    await (keepsDisks ? site.stop(container, code) : site.destroy(container, { ...code, leaves: true }));
    const volume = keepsDisks ? container.spec.volume : new Volume();
    pod.container = site.create({ ...container.spec, volume }, 1 + random.below(pullMsMax));
    pod.revision = target;
  };
  const reconcile = (): Pod | undefined => {
    const pod = pods.findLast(({ container, revision }) => revision !== target || container.db === undefined);
    if (pod !== undefined && pod.revision !== target && !pod.container.isTerminating) cluster.spawn(replace(pod));
    return pod;
  };
  const unfinished = (): string | undefined =>
    reconcile()?.container.sim.name.concat(' to be rolled out') ?? (target === 'new' ? 'the undo' : undefined);
  await cluster.waitFor(unfinished, 180_000 * pods.length);
}
