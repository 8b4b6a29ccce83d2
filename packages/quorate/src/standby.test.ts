import { once } from 'node:events';
import { Deferred } from '@quorate/base';
import { expect, test, vi } from 'vitest';
import { open, StandbyAdmin, StandbyGroup, TestClock } from './index.ts';

test('fails over between programs on an embedded member, including in a namespace', async () => {
  const clock = new TestClock();
  const db = await open({ inMemory: true, clock });
  try {
    for (const space of [db, db.namespace('tenant/')]) {
      const admin = new StandbyAdmin(space, 'g');
      const stop = new AbortController();
      const turns: string[] = [];
      const run = (name: string): Promise<unknown> =>
        new StandbyGroup(space, 'g', { name })
          .run(
            async ({ signal, state, saveState }) => {
              turns.push(`${name} after ${state ?? 'nobody'}`);
              await saveState(name);
              await new Promise((resolve) => signal.addEventListener('abort', resolve));
            },
            { signal: stop.signal },
          )
          .catch((error: unknown) => error);
      const runs = [run('a'), run('b')];
      const first = (await becomesActive(admin))!;
      const second = first === 'a' ? 'b' : 'a';
      await clock.advance(60_000);
      expect(await admin.switch()).toMatchObject({ active: second });
      stop.abort('enough');
      expect(await Promise.all(runs)).toEqual(['enough', 'enough']);
      expect(turns).toEqual([`${first} after nobody`, `${second} after ${first}`]);
    }
  } finally {
    await db.close();
  }
});

test('runs an unawaited program until the member closes, and emits its failures as warnings', async () => {
  const warned: string[] = [];
  const warn = ({ message }: Error): void => void warned.push(message);
  process.on('warning', warn);
  const unhandled = vi.fn();
  process.on('unhandledRejection', unhandled);
  const clock = new TestClock();
  const db = await open({ inMemory: true, clock });
  try {
    let runs = 0;
    const ended = new Deferred<void>();
    void new StandbyGroup(db, 'g', { name: 'a' }).run(async ({ signal }) => {
      runs += 1;
      if (runs === 1) throw new Error('no report today');
      setImmediate(() => db.close());
      await once(signal, 'abort');
      ended.resolve();
    });
    await vi.waitFor(() => expect(warned).toEqual(['a failed in the standby group g: no report today']));
    await clock.advance(5_000);
    await ended.promise;
    await db.close();
    await new Promise((resolve) => setImmediate(resolve));
    expect(unhandled).not.toHaveBeenCalled();
  } finally {
    process.off('unhandledRejection', unhandled);
    process.off('warning', warn);
    await db.close();
  }
});

async function becomesActive(admin: StandbyAdmin): Promise<string | undefined> {
  for (;;) {
    const { members } = await admin.status();
    const isComplete = members.filter(({ condition }) => condition === 'standby').length === 1;
    const active = members.find(({ condition }) => condition === 'active');
    if (isComplete && active !== undefined) return active.name;
    await new Promise((resolve) => setImmediate(resolve));
  }
}
