import { kvService } from '@quorate/proto';
import { expect, test } from 'vitest';
import { TestBackup } from '../testing/test-backup.ts';
import { type RestoredKeys, restoreKeys } from './restore-keys.ts';
import { openState } from './select-state.ts';

const put = (key: string, value: string, lease = 0n) => ({ key, value, lease });
const remove = (key: string) => ({ key, value: undefined });

/** An application's keys are deleted by mistake, and it then rewrites some of them. */
async function afterMistake() {
  const backup = new TestBackup();
  const { cluster } = backup;
  cluster.leases.set(1n, 60).set(2n, 60);
  cluster.write([put('app/a', '1'), put('app/b', '2'), put('app/c', '3'), put('apple', '4')]);
  cluster.write([put('app/held', '5', 1n), put('app/lost', '6', 2n)]);
  const { revision } = cluster;
  cluster.leases.delete(2n);
  cluster.write(['a', 'b', 'c', 'held', 'lost'].map((name) => remove(`app/${name}`)));
  cluster.write([put('app/b', 'again'), put('app/c', '3'), put('app/new', '7')]);
  await backup.once();
  const restore = async (options: { readonly writes?: boolean; readonly overwrites?: boolean } = {}) => {
    const { state } = await openState(backup.disk, { revision }, 'app/');
    return restoreKeys({
      cluster: cluster.client(),
      state,
      prefix: 'app/',
      overwrites: false,
      writes: true,
      ...options,
    });
  };
  const values = (): string[] => cluster.stateAt(cluster.revision).map(({ key, value }) => `${key}=${value}`);
  return { cluster, restore, values };
}

const namesOf = ({ unchanged, firstRejection, ...groups }: RestoredKeys): Record<string, readonly string[]> =>
  Object.fromEntries(Object.entries(groups).map(([name, { examples }]) => [name, examples]));

test('restores deleted keys and keeps later writes', async () => {
  const { restore, values } = await afterMistake();
  const before = values();
  const expected = {
    deleted: ['app/a', 'app/held'],
    changed: ['app/b'],
    added: ['app/new'],
    expired: ['app/lost'],
    conflicts: [],
    rejected: [],
  };
  expect(namesOf(await restore({ writes: false }))).toEqual(expected);
  expect(values()).toEqual(before);
  expect(namesOf(await restore())).toEqual(expected);
  expect(values()).toEqual(['app/a=1', 'app/b=again', 'app/c=3', 'app/held=5', 'app/new=7', 'apple=4']);
  expect(await restore()).toMatchObject({ deleted: { count: 0 }, unchanged: 3 });
});

test('restores all keys when overwriting', async () => {
  const { restore, values } = await afterMistake();
  await restore({ overwrites: true });
  expect(values()).toEqual(['app/a=1', 'app/b=2', 'app/c=3', 'app/held=5', 'apple=4']);
});

test('does not overwrite a concurrent write', async () => {
  const { cluster, restore, values } = await afterMistake();
  cluster.beforeCall = (path) => {
    if (path !== kvService.methods.txn.path) return;
    cluster.beforeCall = () => undefined;
    cluster.write([put('app/a', 'mine')]);
  };
  expect(namesOf(await restore())).toMatchObject({ conflicts: ['app/a'] });
  expect(values()).toContain('app/a=mine');
  expect(values()).toContain('app/held=5');
});

test('keeps the lease of a key, and skips a key whose lease ends just before its write', async () => {
  const kept = await afterMistake();
  await kept.restore();
  expect(kept.cluster.stateAt(kept.cluster.revision).filter(({ lease }) => lease === 1n)).toHaveLength(1);

  const { cluster, restore, values } = await afterMistake();
  cluster.beforeCall = (path) => void (path === kvService.methods.txn.path && cluster.leases.delete(1n));
  expect(namesOf(await restore())).toMatchObject({ expired: ['app/lost', 'app/held'] });
  expect(values()).toEqual(['app/a=1', 'app/b=again', 'app/c=3', 'app/new=7', 'apple=4']);
});
