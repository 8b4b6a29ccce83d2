/** Tests the simulator's determinism, shrinking and command. */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { drawSettings, runSeed, SeedFailure, type SimCluster, shrinkSeed, workloadTypes } from '@quorate/sim';
import { expect, onTestFinished, test } from 'vitest';

/** Returns seeds that together run every workload. Each is the cheapest per new workload among a few candidates. */
function coveringSeeds(): { seed: number; workload: string; names: string }[] {
  const covered = new Set<string>();
  return workloadTypes.flatMap(({ name: workload }, i) => {
    if (covered.has(workload)) return [];
    const candidates = Array.from({ length: 8 }, (_, j) => {
      const seed = 8 * i + j + 1;
      const { workloads, faultsMs, size } = drawSettings(seed, workload);
      const names = workloads.map(({ name }) => name);
      return { seed, names, cost: (faultsMs * size) / names.filter((name) => !covered.has(name)).length };
    });
    const { seed, names } = candidates.reduce((best, next) => (next.cost < best.cost ? next : best));
    for (const name of names) covered.add(name);
    return [{ seed, workload, names: names.join(', ') }];
  });
}

test.each(coveringSeeds())('seed $seed, with $names, produces an identical run twice', async ({ seed, workload }) => {
  expect(await runSeed({ seed, workload })).toEqual(await runSeed({ seed, workload }));
});

test('a run does not depend on the stack traces of the errors that its jobs store', async () => {
  const { stackTraceLimit } = Error;
  onTestFinished(() => {
    Error.stackTraceLimit = stackTraceLimit;
  });
  const digestWith = async (limit: number): Promise<string> => {
    Error.stackTraceLimit = limit;
    return (await runSeed({ seed: 1, kind: 'remote', workload: 'client-queue', tinyBudget: true })).digest;
  };
  expect(await digestWith(30)).toBe(await digestWith(0));
});

test('a seed with client workloads compacts fast enough for their thousands of revisions', () => {
  const configs = Array.from({ length: 200 }, (_, seed) => drawSettings(seed, 'client-queue').config);
  const rates = configs.map((config) => (config.compactionBatchLimit! * 1_000) / config.compactionSleepMs!);
  expect(Math.min(...rates)).toBe(200);
});

test('shrinks a failure to the fault that causes it, and prints the timeline and the replay command', async () => {
  // Treats the first pause of any member as a violation.
  const onCluster = ({ trace, scheduler }: SimCluster): void => {
    const addFault = trace.addFault.bind(trace);
    trace.addFault = (text) => {
      addFault(text);
      if (/^m\d pauses/.test(text ?? '')) scheduler.fail(new Error('a member paused'));
    };
  };
  // A pause that waits for an event would also need the faults that cause that event.
  const hasOnlyTimedPauses = (seed: number): boolean => {
    const pauses = drawSettings(seed, 'kv').plan.filter(({ type }) => type.name === 'pause');
    return pauses.length > 0 && pauses.every(({ trigger }) => trigger === undefined);
  };
  const seed = Array.from({ length: 100 }, (_, i) => i + 1).find(hasOnlyTimedPauses)!;
  const failure = await runSeed({ seed, workload: 'kv', tinyBudget: true, onCluster }).catch((error) => error);
  expect(failure).toBeInstanceOf(SeedFailure);

  const { message, options } = await shrinkSeed(failure as SeedFailure);

  expect(options.only).toHaveLength(1);
  expect(message).toMatch(/^seed \d+ failed: a member paused\n[\s\S]* s \* m\d pauses for \d+ ms\n/);
  expect(message).toContain(
    `replay: npm run sim -- --seed ${options.seed} --workload kv --tiny-budget --only ${options.only}`,
  );
  expect(message).toContain(`budget: ${JSON.stringify(drawSettings(options.seed, 'kv', options).tinyBudget)}`);
  await expect(runSeed(options)).rejects.toThrow(message);
});

test('the command prints a tally and a summary, and rejects invalid options', () => {
  const main = fileURLToPath(new URL('../dist/sim/main.js', import.meta.url));
  const run = (...flags: string[]) => spawnSync(process.execPath, [main, ...flags], { encoding: 'utf8' });
  expect(run('--seed', '1', '--workload', 'kv', '--only', 'kv')).toMatchObject({
    status: 0,
    stdout: expect.stringMatching(/\ntally \{"clusters":1,"failures":0,.*\}\n\nRan 1 seed .*: 1 passed, 0 failed\.\n/),
  });
  expect(run('--seeds', 'many')).toMatchObject({ status: 2, stderr: expect.stringContaining('--seeds must be') });
  const typo = run('--seed', '1', '--only', 'typo');
  expect(typo).toMatchObject({ status: 2, stderr: expect.stringContaining('no part named typo') });
});
