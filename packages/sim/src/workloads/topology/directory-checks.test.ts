/** Feeds violations to the checks of data directories and of the handles that own them. */
import { Member } from '@quorate/server';
import { afterEach, expect, test, vi } from 'vitest';
import { appsOf } from '../../apps/sim-apps.ts';
import { SimDirectory } from '../../apps/sim-directory.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { type Saboteur, unreported } from '../testing/sabotage.ts';
import { HostedApp } from './hosted-app.ts';

/** Calls `sabotage` once the processes have opened, and then closes the owners of directories. */
function beforeClosing(sabotage: (owner: HostedApp) => unknown): Saboteur {
  const ownersOf = (cluster: SimCluster): HostedApp[] =>
    appsOf(cluster).all.flatMap((app) => (app instanceof HostedApp && app.holdsLock && app.handle ? [app] : []));
  return (cluster) =>
    cluster.scheduler.after(1_000, () => {
      for (const owner of ownersOf(cluster)) {
        sabotage(owner);
        owner.close();
      }
    });
}

afterEach(() => vi.restoreAllMocks());

test.for<[string, (owner: HostedApp) => unknown]>([
  ['no process took over the directory', () => vi.spyOn(SimDirectory.prototype, 'tryLock').mockReturnValue(false)],
  ['it still locks the data directory', ({ handle }) => vi.spyOn(handle!.db, 'close').mockResolvedValue()],
  ['succeeded after close()', ({ handle }) => vi.spyOn(handle!.db, 'close').mockReturnValue(new Promise(() => {}))],
  ['before its member stopped', () => vi.spyOn(Member.prototype, 'stop').mockResolvedValue()],
])('reports "%s"', async ([violation, sabotage]) => {
  expect(await unreported('shared-directory', beforeClosing(sabotage), [violation])).toEqual([]);
});
