import { EventEmitter } from 'node:events';
import { ManualClock } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { Guard } from './guard.ts';
import type { OperatingSystem } from './operating-system.ts';
import type { FromGuard, Step } from './protocol.ts';

const service = (name: string): Step => ({ name, command: [name], stays: true });

/** Runs two long-running steps until they exit. `reapers` lists all that the guard has started. */
async function afterRun() {
  const clock = new ManualClock(0);
  const reported: FromGuard['kind'][] = [];
  const send = ({ kind }: FromGuard) => reported.push(kind);
  const process = Object.assign(new EventEmitter(), { platform: 'linux', env: {}, connected: true, send });
  Object.assign(process, { stderr: new EventEmitter() });
  const reapers: EventEmitter[] = [];
  const spawn = (_: string, [program]: readonly string[]) => {
    const stdin = Object.assign(new EventEmitter(), { write: () => true });
    const child = Object.assign(new EventEmitter(), { stdin, unref: () => {}, kill: () => true });
    if (program === 'reaper.js') reapers.push(child);
    return child;
  };
  const fs = { readdirSync: () => [], readFileSync: () => '' };
  new Guard({ clock, process, fs, spawn, nodeFlags: [] } as unknown as OperatingSystem, 'reaper.js').start();
  process.emit('message', { kind: 'prepare', reaperCount: 2 });
  const prepared = [...reapers];
  const plan = { steps: [service('db'), service('program')], stopTimeoutMs: 1_000 };
  const limits = { stopAtMs: 7_500, killAtMs: 9_000, endsAtMs: 10_000 };
  process.emit('message', { kind: 'run', plan, limits, environment: {}, runner: 1 });
  const end = { at: 'exit', code: 0 };
  for (const reaper of prepared) reaper.emit('message', { kind: 'started', pid: 100, session: 100 });
  for (const reaper of prepared) reaper.emit('message', { kind: 'ended', end, isFinished: true });
  await clock.run(10);
  return { clock, process, reported, prepared, reapers };
}

test('starts no reaper during a takeover or a release, and replaces the used ones later', async () => {
  const { clock, reported, prepared, reapers } = await afterRun();
  expect([reported.at(-1), prepared.length, reapers.length]).toEqual(['stopped', 2, 2]);
  await clock.run(1_000);
  expect(reapers).toHaveLength(4);
});

test('replaces no reaper once the runner has exited', async () => {
  const { clock, process, reapers } = await afterRun();
  process.connected = false;
  process.emit('disconnect');
  expect([clock.timerCount, reapers.length]).toEqual([0, 2]);
});
