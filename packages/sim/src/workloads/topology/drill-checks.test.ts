/** Feeds violations to the checks of the takeover drills. */
import { RpcError } from '@quorate/client';
import { Status } from '@quorate/proto';
import type { Quorate } from '@quorate/quorate/internal';
import { afterEach, expect, test, vi } from 'vitest';
import { appsOf } from '../../apps/sim-apps.ts';
import type { SimCluster } from '../../cluster/sim-cluster.ts';
import { unreported } from '../testing/sabotage.ts';
import { HostedApp } from './hosted-app.ts';
import { TakeoverDrills } from './takeover-drills.ts';

const never = (): Promise<never> => new Promise(() => {});
const unavailable = new RpcError({
  status: Status.UNAVAILABLE,
  details: 'lost in a takeover',
  endpoint: '',
  sent: true,
});

/** Saves the CPU time of waiting for the real time limits. */
function shortenWaits(cluster: SimCluster, limitMs: number): void {
  const waitFor = cluster.waitFor.bind(cluster);
  vi.spyOn(cluster, 'waitFor').mockImplementation((missing) => waitFor(missing, limitMs));
}

/** Lets the first write through a handle succeed, and passes a function that sends each later one. */
function breakWrites(change: (send: () => Promise<unknown>) => Promise<unknown>): (db: Quorate) => void {
  return ({ kv }) => {
    const put = kv.put.bind(kv);
    vi.spyOn(kv, 'put')
      .mockImplementation((...args) => change(() => put(...args)) as never)
      .mockImplementationOnce(put);
  };
}

function breakWatches(next: () => Promise<unknown>): (db: Quorate) => void {
  return ({ text }) => vi.spyOn(text, 'watch').mockReturnValue({ [Symbol.asyncIterator]: () => ({ next }) } as never);
}

function ignoreExits(_: Quorate, app: HostedApp): void {
  vi.spyOn(app, 'close').mockReturnValue();
  vi.spyOn(app, 'crash').mockReturnValue();
}

/** Hides every owner of the directory from the drill after the first has exited. */
function hideSuccessors(_: Quorate, app: HostedApp): void {
  const owner = app.holdsLock ? app.handle!.process : undefined;
  vi.spyOn(app, 'holdsLock', 'get').mockImplementation(() => owner?.alive === true);
}

afterEach(() => vi.restoreAllMocks());

test.for<[string, (db: Quorate, app: HostedApp) => unknown]>([
  ['waiting for a write through', ({ kv }) => vi.spyOn(kv, 'put').mockImplementation(never)],
  ['to end after an owner', breakWrites(never)],
  ['was not applied exactly once', breakWrites((send) => send().then(send))],
  ['lost in a takeover', breakWrites(() => Promise.reject(unavailable))],
  ['to deliver revision', breakWatches(never)],
  ['has ended', breakWatches(() => Promise.resolve({ done: true }))],
  ['to exit', ignoreExits],
  ['waiting for a new owner', hideSuccessors],
])('a takeover drill reports "%s"', async ([violation, sabotage]) => {
  const saboteur = (cluster: SimCluster): void => {
    const { run } = TakeoverDrills.prototype;
    vi.spyOn(TakeoverDrills.prototype, 'run').mockImplementation(function (this: TakeoverDrills) {
      shortenWaits(cluster, 4_000);
      for (const app of appsOf(cluster).all) if (app instanceof HostedApp) sabotage(app.handle!.db, app);
      return run.call(this);
    });
  };
  expect(await unreported('shared-directory', saboteur, [violation], { runMs: 500 })).toEqual([]);
});
