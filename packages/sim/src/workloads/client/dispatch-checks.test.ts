/** Makes the queue misbehave, and requires the checks of the dispatch workload to report it. */
import { type ActiveJob, Queue, Worker } from '@quorate/recipes/queue';
import { expect, test, vi } from 'vitest';
import { breakWatches, type Saboteur, unreported } from '../testing/sabotage.ts';

function hideEvents(pattern: RegExp): Saboteur {
  return breakWatches((response) => ({
    ...response,
    events: response.events.filter(({ kv }) => !pattern.test(String(kv?.key))),
  }));
}

const falseResults: Saboteur = () => {
  const { work } = Queue.prototype;
  const isStored = async (): Promise<boolean> => true;
  vi.spyOn(Queue.prototype, 'work').mockImplementation(function (this: Queue<unknown>, handler, options) {
    const forge = (job: ActiveJob<unknown>): unknown =>
      handler({ ...job, updateData: isStored, updateProgress: isStored });
    return work.call(this, forge, options);
  });
  vi.spyOn(Queue.prototype, 'cancel').mockResolvedValue(false);
  vi.spyOn(Queue.prototype, 'watchProgress').mockImplementation(async function* () {
    yield 'wrong';
  });
  vi.spyOn(Worker.prototype, 'isPaused', 'get').mockReturnValue(true);
};

// biome-ignore format: one case per line
test.for<[what: string, saboteur: Saboteur, ...violations: string[]]>([
  ['a job that is skipped', hideEvents(/\/ready\/.*\.\d*7$/), 'was overtaken by', 'giving a job to'],
  ['unnoticed cancellations', hideEvents(/\/cancel\//), 'aborting job'],
  ['false results', falseResults, 'cancel() returned', 'never had the progress', 'was not stored', 'while it is paused'],
])('client-dispatch reports %s', async ([, saboteur, ...expected]) => {
  expect(await unreported('client-dispatch', saboteur, expected, { runMs: 15_000, endMs: 15_000 })).toEqual([]);
});
