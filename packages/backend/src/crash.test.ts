/**
 * Tests the lmdb store in a real process that is killed or runs out of disk space. Requires a
 * build.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { SeededRandom } from '@quorate/base';
import { countFault, testSeed } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { batchIn, faultIn } from './testing/batches.ts';
import { quietFactory } from './testing/quiet-factory.ts';

const packageDirectory = dirname(dirname(fileURLToPath(import.meta.url)));
const child = join(packageDirectory, 'dist/testing/crash-child.js');
const kills = 20;

vi.setConfig({ testTimeout: 120_000 });

let root: string;

beforeAll(async () => {
  root = await mkdtemp(join(tmpdir(), 'quorate-crash-'));
  const compiler = join(dirname(createRequire(import.meta.url).resolve('typescript/package.json')), 'bin/tsc');
  const built = spawnSync(process.execPath, [compiler, '-b', packageDirectory], { encoding: 'utf8' });
  expect(built.stdout + built.stderr).toBe('');
}, 120_000);

afterAll(async () => {
  await rm(root, { recursive: true, force: true });
});

interface Outcome {
  readonly begun: number;
  readonly done: number;
  readonly output: string;
}

/** Kill any child that is still running, even if the test failed. */
const spawnOptions = { timeout: 20_000, killSignal: 'SIGKILL' } as const;

/**
 * Runs a child that commits batches. Calls `until` after each one, and kills the child after the
 * delay that it returns.
 */
async function runChild(
  run: ChildProcess,
  until: (doneInThisRun: number) => number | undefined = () => undefined,
): Promise<Outcome> {
  let output = '';
  let killing: NodeJS.Timeout | undefined;
  let finished = 0;
  run.stdout!.on('data', (chunk: Buffer) => {
    output += chunk.toString();
    finished = output.split('\n').filter((line) => line.startsWith('done ')).length;
    const delayMs = until(finished);
    if (delayMs !== undefined) killing ??= setTimeout(() => run.kill('SIGKILL'), delayMs);
  });
  await new Promise((resolve) => run.once('close', resolve));
  clearTimeout(killing);
  if (run.signalCode === 'SIGKILL') countFault('SIGKILLs during commits or defragmentation');
  const last = (word: string): number => Number(output.match(new RegExp(`.*^${word} (\\d+)$`, 'ms'))?.[1] ?? 0);
  return { begun: last('begin'), done: last('done'), output };
}

/** Opens the store of a killed process and returns its last committed batch. */
async function examine(directory: string): Promise<{ batch: number; fault: string | undefined }> {
  const backend = await quietFactory(directory).open('db');
  try {
    const batch = batchIn(backend);
    return { batch, fault: faultIn(backend, batch) };
  } finally {
    await backend.close();
  }
}

describe('the lmdb store after its process is killed', () => {
  test(`keeps every completed batch and no partial one across ${kills} kills during commits`, async () => {
    const random = new SeededRandom(testSeed(Date.now()));
    const directory = join(root, 'killed');
    let survived = 0;
    for (let i = 0; i < kills; i++) {
      const enough = 1 + random.below(4);
      const delayMs = random.below(8);
      const run = spawn(process.execPath, [child, directory], {
        ...spawnOptions,
        stdio: ['ignore', 'pipe', 'inherit'],
      });
      const { begun, done } = await runChild(run, (count) => (count >= enough ? delayMs : undefined));
      const { batch, fault } = await examine(directory);
      expect(fault).toBeUndefined();
      expect(batch).toBeGreaterThanOrEqual(done);
      expect(batch).toBeLessThanOrEqual(begun);
      expect(batch).toBeGreaterThan(survived);
      survived = batch;
    }
  });

  test.each(['defragBeforeCopy', 'defragAfterCopy', 'defragBeforeRename', 'defragAfterRename'] as const)(
    'loses no completed commit and leaves no copy after a kill at %s',
    async (point) => {
      const directory = join(root, point);
      const env = { ...process.env, BACKEND_CRASH_AT: `${point}:3`, BACKEND_DEFRAGMENTS: '1' };
      const run = spawn(process.execPath, [child, directory], {
        ...spawnOptions,
        stdio: ['ignore', 'pipe', 'inherit'],
        env,
      });
      const { begun, done } = await runChild(run);
      expect(run.signalCode).toBe('SIGKILL');
      const { batch, fault } = await examine(directory);
      expect(fault).toBeUndefined();
      expect(batch).toBeGreaterThanOrEqual(done);
      expect(batch).toBeLessThanOrEqual(begun);
      expect(done).toBeGreaterThan(0);
      expect((await readdir(directory)).sort()).toEqual(['db', 'db-lock']);
    },
  );

  test.each([
    ['backendBeforeCommit', 3, [2]],
    ['backendAfterCommitBeforeFlush', 3, [2, 3]],
    ['backendAfterFlush', 3, [3]],
  ] as const)('has the state before or after the commit after a kill at %s', async (point, count, expected) => {
    const directory = join(root, point);
    const run = spawn(process.execPath, [child, directory], {
      ...spawnOptions,
      stdio: ['ignore', 'pipe', 'inherit'],
      env: { ...process.env, BACKEND_CRASH_AT: `${point}:${count}` },
    });
    const { begun, done } = await runChild(run);
    expect([begun, done, run.signalCode]).toEqual([3, 2, 'SIGKILL']);
    const { batch, fault } = await examine(directory);
    expect(fault).toBeUndefined();
    expect(expected).toContain(batch);
  });
});

test('a full disk fails the commit and all later ones, the process exits, and the previous state is kept', async () => {
  const directory = join(root, 'full');
  // A file size limit simulates the full disk.
  const run = spawn('sh', ['-c', 'ulimit -f 1600; exec "$0" "$@"', process.execPath, child, directory], {
    ...spawnOptions,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let printed = '';
  run.stderr.on('data', (chunk: Buffer) => {
    printed += chunk.toString();
  });
  const { done, begun, output } = await runChild(run);
  expect(printed, 'what lmdb prints itself').toBe('');
  expect(output).toMatch(/^failed cannot write backend: .+$/m);
  expect(output).toMatch(/^then rejected: cannot write backend: .+$/m);
  countFault('full disks');
  expect(run.exitCode).toBe(0);
  expect([done > 2, begun]).toEqual([true, done + 1]);
  expect(await examine(directory)).toEqual({ batch: done, fault: undefined });
});
