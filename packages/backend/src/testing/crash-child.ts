/**
 * A child process for crash tests. It opens the store in the given directory and commits batches
 * until it is killed or a commit fails, printing `begin N`, `done N` and `failed REASON`. With
 * `BACKEND_CRASH_AT=POINT:N`, it kills itself on the Nth hit of a crash point. With
 * `BACKEND_DEFRAGMENTS` set, it defragments continuously. With `BACKEND_RETRIES_UNTIL=N`, it
 * waits for space as an embedded member does, and exits after batch N.
 */
import { writeSync } from 'node:fs';
import { type Clock, type CrashPoints, FullDiskRetry, silentLogger, silentMeter } from '@quorate/base';
import type { Backend } from '../backend.ts';
import { lmdbBackendFactory } from '../lmdb/lmdb-factory.ts';
import { batchIn, stageBatch } from './batches.ts';

const clock: Clock = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  after: (delayMs, run) => {
    const timer = setTimeout(run, delayMs);
    return { cancel: () => clearTimeout(timer) };
  },
  soon: (run) => void setImmediate(run),
};

function print(line: string): void {
  writeSync(1, `${line}\n`);
}

function crashPoints(): CrashPoints {
  const [point, count] = (process.env['BACKEND_CRASH_AT'] ?? '').split(':');
  let left = Number(count);
  return {
    hit: (name) => {
      if (name === point && --left === 0) process.kill(process.pid, 'SIGKILL');
    },
  };
}

async function defragmentForEver(backend: Backend): Promise<void> {
  for (;;) await backend.defragment(clock);
}

async function main(): Promise<void> {
  const directory = process.argv[2]!;
  const factory = lmdbBackendFactory({
    directory,
    clock,
    logger: silentLogger,
    meter: silentMeter,
    crash: crashPoints(),
  });
  const backend = await factory.open('db');
  if (process.env['BACKEND_DEFRAGMENTS'] !== undefined) void defragmentForEver(backend);
  const lastBatch = Number(process.env['BACKEND_RETRIES_UNTIL'] ?? Number.POSITIVE_INFINITY);
  if (Number.isFinite(lastBatch)) backend.retryOnFullDisk(new FullDiskRetry(clock));
  for (let batch = batchIn(backend) + 1; batch <= lastBatch; batch++) {
    stageBatch(backend, batch);
    print(`begin ${batch}`);
    try {
      await backend.commit().done;
    } catch (error) {
      print(`failed ${(error as Error).message}`);
      const next = await backend.commit().done.catch((rejected: unknown) => `rejected: ${(rejected as Error).message}`);
      print(`then ${next ?? 'committed'}`);
      return;
    }
    print(`done ${batch}`);
  }
}

await main();
