import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Deferred, type Problem, Problems, silentLogger, silentMeter } from '@quorate/base';
import { ManualClock } from '@quorate/base/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { watchDeletedData } from './host-watch.ts';

test.each([
  [['.DS_Store', '._db', 'db'], undefined],
  [['.DS_Store', '._db'], 'error'],
])('reports a directory with %j as: %s', async (names, level) => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-deleted-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  for (const name of names) writeFileSync(join(directory, name), '');
  const clock = new ManualClock();
  const problems = new Problems({ clock, logger: silentLogger });
  const reported = new Deferred<Problem | undefined>();
  vi.spyOn(problems, 'report').mockImplementation((_source, problem) => reported.resolve(problem));
  onTestFinished(watchDeletedData([directory], { clock, meter: silentMeter, problems }));
  clock.advance(1_000);
  expect((await reported.promise)?.level).toBe(level);
});
