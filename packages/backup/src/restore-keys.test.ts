import { expect, test } from 'vitest';
import { type RestoredKeys, restoreKeys } from './restore-keys.ts';
import { openState } from './select-state.ts';
import { BackedUp } from './testing/backed-up.ts';

const put = (key: string, value: string, lease = 0n) => ({ key, value, lease });
const remove = (key: string) => ({ key, value: undefined });

/** Keys of an application, which are then deleted by mistake; some come back by themselves. */
async function afterMistake() {
  const backup = new BackedUp();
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
      cluster,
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

const namesOf = ({ unchanged, ...groups }: RestoredKeys): Record<string, readonly string[]> =>
  Object.fromEntries(Object.entries(groups).map(([name, { examples }]) => [name, examples]));

test('deleted keys come back, and what was written since stays', async () => {
  const { restore, values } = await afterMistake();
  const before = values();
  const expected = {
    deleted: ['app/a', 'app/held'],
    changed: ['app/b'],
    added: ['app/new'],
    expired: ['app/lost'],
    missed: [],
  };
  expect(namesOf(await restore({ writes: false }))).toEqual(expected);
  expect(values()).toEqual(before);
  expect(namesOf(await restore())).toEqual(expected);
  expect(values()).toEqual(['app/a=1', 'app/b=again', 'app/c=3', 'app/held=5', 'app/new=7', 'apple=4']);
  expect(await restore()).toMatchObject({ deleted: { count: 0 }, unchanged: 3 });
});

test('with overwriting, all keys are as they were', async () => {
  const { restore, values } = await afterMistake();
  await restore({ overwrites: true });
  expect(values()).toEqual(['app/a=1', 'app/b=2', 'app/c=3', 'app/held=5', 'apple=4']);
});

test('a key that somebody writes meanwhile is not overwritten', async () => {
  const { cluster, restore, values } = await afterMistake();
  cluster.onTxn = () => {
    cluster.onTxn = () => undefined;
    cluster.write([put('app/a', 'mine')]);
  };
  expect(namesOf(await restore())).toMatchObject({ missed: ['app/a'] });
  expect(values()).toContain('app/a=mine');
  expect(values()).toContain('app/held=5');
});
