/**
 * Makes each system call of an lmdb commit fail with ENOSPC in turn, using strace, in a real process
 * that waits for space. Requires a build.
 */
import { execFile, spawnSync } from 'node:child_process';
import { cp, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { countFault, optional } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { batchIn, faultIn } from './testing/batches.ts';
import { quietFactory } from './testing/quiet-factory.ts';

interface Call {
  readonly name: string;
  /** Its position among the calls of the same name, from 1. */
  readonly nth: number;
  readonly result: number;
  readonly isInjected: boolean;
}

interface Outcome {
  readonly output: string;
  readonly calls: readonly Call[];
  /** The batch that the store holds afterward, and what is wrong with its rows. */
  readonly stored: { readonly batch: number; readonly fault: string | undefined };
}

const child = join(import.meta.dirname, '../dist/testing/crash-child.js');
/** The batch that fails. It is late enough to reuse free pages as well as to append new ones. */
const failingBatch = 8;
/** The later batches would reveal a free list that the aborted transaction has corrupted. */
const lastBatch = failingBatch + 3;
const canTrace = spawnSync('strace', ['-o', '/dev/null', 'true']).status === 0;

describe('the lmdb store, when a commit finds no space', optional('strace, with permission to trace', canTrace), () => {
  let root: string;
  let runs = 0;
  /** The system calls of the failing batch, except the last, which writes the meta page. */
  let pageCalls: readonly Call[];
  let metaCall: Call;

  beforeAll(async () => {
    root = await mkdtemp(join(tmpdir(), 'quorate-no-space-'));
    const env = { ...process.env, BACKEND_RETRIES_UNTIL: `${failingBatch - 1}` };
    expect(spawnSync(process.execPath, [child, join(root, 'initial')], { env }).status).toBe(0);
    const { calls } = await run(failingBatch, []);
    [pageCalls, metaCall] = [calls.slice(0, -1), calls.at(-1)!];
    expect(pageCalls.map(({ name }) => name)).toEqual(expect.arrayContaining(['pwrite64', 'writev', 'fdatasync']));
  });

  afterAll(() => rm(root, { recursive: true }));

  /** Commits batches up to `until` to a copy of the initial store. */
  async function run(until: number, injection: readonly string[], crashAt = ''): Promise<Outcome> {
    const directory = join(root, `${++runs}`);
    await cp(join(root, 'initial'), directory, { recursive: true });
    const log = `${directory}.trace`;
    const traced = [
      '-f',
      '--seccomp-bpf',
      '-s0',
      '-o',
      log,
      '-P',
      join(directory, 'db'),
      '-e',
      'trace=pwrite64,writev,fdatasync',
    ];
    // strace counts the calls of each thread separately.
    const env = {
      ...process.env,
      UV_THREADPOOL_SIZE: '1',
      BACKEND_RETRIES_UNTIL: `${until}`,
      BACKEND_CRASH_AT: crashAt,
    };
    const args = [...traced, ...injection, process.execPath, child, directory];
    const output = await new Promise<string>((resolve) => {
      execFile('strace', args, { env }, (_killed, stdout) => resolve(stdout));
    });
    const calls = callsIn(await readFile(log, 'utf8'));
    expect(calls.filter(({ isInjected }) => isInjected)).toHaveLength(injection.length);
    const backend = await quietFactory(directory).open('db');
    const stored = { batch: batchIn(backend), fault: faultIn(backend, batchIn(backend)) };
    await backend.close();
    return { output, calls, stored };
  }

  test('completes it and later ones after ENOSPC at any write or sync, or a short write', async () => {
    const short = pageCalls.filter(({ name }) => name === 'writev').map((call) => inject(call, 'retval=4096'));
    for (const injection of [...pageCalls.map((call) => inject(call)), ...short]) {
      const { output, stored } = await run(lastBatch, injection);
      countFault('failed or short writes and syncs');
      expect([output.trimEnd().split('\n').at(-1), stored], injection.join()).toEqual([
        `done ${lastBatch}`,
        { batch: lastBatch, fault: undefined },
      ]);
    }
  });

  test('writes all pages again after a failed sync, which may have discarded them', async () => {
    const { calls } = await run(failingBatch, inject(pageCalls.at(-1)!));
    countFault('failed or short writes and syncs');
    const retry = calls.slice(pageCalls.length, -1);
    expect([bytesOf(retry), retry.at(-1)?.name]).toEqual([bytesOf(pageCalls), 'fdatasync']);
  });

  test('keeps the previous commit if the process is killed as it retries', async () => {
    for (const call of [pageCalls[0]!, pageCalls.at(-1)!]) {
      const { output, stored } = await run(lastBatch, inject(call), 'backendAfterCommitBeforeFlush:2');
      countFault('SIGKILLs during a retry');
      expect([output, stored.fault]).toEqual([`begin ${failingBatch}\n`, undefined]);
      expect([failingBatch - 1, failingBatch]).toContain(stored.batch);
    }
  });

  test('fails for good, and keeps the previous commit, if the meta page cannot be written', async () => {
    const { output, stored } = await run(lastBatch, inject(metaCall));
    countFault('failed writes of the meta page');
    expect(output).toMatch(/^begin \d+\nfailed cannot write backend: .+\nthen rejected: .+\n$/);
    expect(stored).toEqual({ batch: failingBatch - 1, fault: undefined });
  });
});

/** Returns the argument of strace that replaces a call with the given result. */
function inject({ name, nth }: Call, result = 'error=ENOSPC'): string[] {
  return [`--inject=${name}:${result}:when=${nth}`];
}

function callsIn(trace: string): Call[] {
  const counts = new Map<string, number>();
  return [...trace.matchAll(/^\d+ +(?:<\.\.\. )?(\w+)\b.*\) += (-?\d+)(.*)$/gm)].map(([, name, result, rest]) => {
    const nth = (counts.get(name!) ?? 0) + 1;
    counts.set(name!, nth);
    return { name: name!, nth, result: Number(result), isInjected: rest!.includes('INJECTED') };
  });
}

function bytesOf(calls: readonly Call[]): number {
  return calls.reduce((sum, { result }) => sum + result, 0);
}
