/**
 * Kills the owner of a shared data directory every two seconds while four processes increment one
 * counter.
 */

import { setTimeout } from 'node:timers/promises';
import { scaled } from '@quorate/base/testing';
import { test } from 'vitest';
import { SharedDirScenario } from '../support/embedded/shared-dir-scenario.ts';
import { summarize, tally } from '../support/tally.ts';

const durationMs = 1_000 * scaled(300);
const killIntervalMs = 2_000;

test('no call fails, and no increment is lost or duplicated', { timeout: durationMs + 300_000 }, async () => {
  const scenario = new SharedDirScenario();
  await scenario.progress();
  let kills = 0;
  for (const endMs = performance.now() + durationMs; performance.now() < endMs; kills++) {
    const interval = setTimeout(killIntervalMs);
    await scenario.killOwner();
    await Promise.all([scenario.progress(), interval]);
  }
  const increments = await scenario.finish();

  const waitsMs = scenario.waitsMs.slice(1).sort((a, b) => a - b);
  tally({ 'owners killed': kills, increments });
  summarize(
    `${kills} owners killed, ${increments} increments; longest wait ${waitsMs.at(-1)} ms, ` +
      `median of the longest wait per kill ${waitsMs[waitsMs.length >> 1]} ms`,
  );
});
