/** Makes the queue misbehave, and requires the checks of the dispatch workload to report it. */
import { services } from '@quorate/proto';
import { type ActiveJob, Queue, Worker } from '@quorate/recipes/queue';
import { expect, test, vi } from 'vitest';
import { breakWatches, often, type Saboteur, unreported } from '../testing/sabotage.ts';

function hideEvents(pattern: RegExp): Saboteur {
  return breakWatches((response) => ({
    ...response,
    events: response.events.filter(({ kv }) => !pattern.test(String(kv?.key))),
  }));
}

const missedOffers = breakWatches((response) => ({
  ...response,
  events: response.events.filter(({ kv }) => !String(kv?.key).endsWith('/offer') || kv!.value.length === 0),
}));

/** Makes every job look as if it had failed on one worker, which the coordinator then avoids. */
const unfairTurns: Saboteur = (cluster) => {
  let lastWorker = '';
  breakWatches((response) => {
    for (const { kv } of response.events) {
      const [, worker] = /\/worker\/(.*)/.exec(String(kv!.key)) ?? [];
      lastWorker = worker ?? lastWorker;
      if (String(kv!.key).includes('/ready/')) kv!.value = Buffer.from(lastWorker);
    }
    return response;
  })(cluster);
};

const revocations = often(({ requests, members }) => {
  const key = Buffer.from('app/client-dispatch/queue/q/inbox/other/offer');
  for (let i = 0; i < 10; i++) void requests.send(members[0]!, services.kv.methods.put, { key });
});

const problems: Saboteur = ({ scheduler }) => {
  const { work } = Queue.prototype;
  vi.spyOn(Queue.prototype, 'work').mockImplementation(function (this: Queue<unknown>, handler, options) {
    scheduler.after(5_000, () => options!.onProblem!(new Error('a delay')));
    return work.call(this, handler, options);
  });
};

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
  ['offers that never arrive', missedOffers, 'took over from the coordinator'],
  ['a worker that is passed over', unfairTurns, 'got a second one'],
  ['frequent revocations', revocations, 'an offer was revoked'],
  ['a needless problem', problems, 'a recipe reported Error: a delay'],
  ['false results', falseResults, 'cancel() returned', 'never had the progress', 'was not stored', 'while it is paused'],
])('client-dispatch reports %s', async ([, saboteur, ...expected]) => {
  expect(await unreported('client-dispatch', saboteur, expected, { runMs: 15_000, endMs: 15_000 })).toEqual([]);
});
