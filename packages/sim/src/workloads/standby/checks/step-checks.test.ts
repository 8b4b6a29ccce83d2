import type { HealthCheck, Plan } from '@quorate/standby/runner';
import { expect, test } from 'vitest';
import { HookChecks } from './hook-checks.ts';
import { StepChecks } from './step-checks.ts';

const health: HealthCheck = { command: ['check'], intervalMs: 500, timeoutMs: 100, attempts: 2 };
const plan: Plan = {
  steps: [
    { name: 'disk', command: ['step'], stays: false, undo: ['undo'], undoesLeftovers: true },
    { name: 'db', command: ['step'], stays: true, restarts: 1, monitor: health },
    { name: 'program', command: ['step'], stays: true },
  ],
  stopTimeoutMs: 1_000,
};
const end = { at: 'exit', code: 1 } as const;

/** Plays events such as `start 0`, separated by commas, and returns the violations. */
function play(script: string): string[] {
  return playOnChecks(script).violations;
}

function playOnChecks(script: string): { readonly checks: StepChecks; readonly violations: string[] } {
  const violations: string[] = [];
  let nowMs = 0;
  const checks = new StepChecks(
    plan,
    () => nowMs,
    (violation) => void violations.push(violation),
  );
  let check: ReturnType<StepChecks['checkStarted']>;
  const exit = (index: number, isSuccess: boolean): void => {
    checks.processesChanged(index, -1);
    checks.stepReaped(index, isSuccess);
  };
  const failure = (index: number) => ({ why: 'ended', step: plan.steps[index]!.name, end }) as const;
  const events: Record<string, (n: number) => unknown> = {
    start: (n) => checks.stepStarted(n),
    done: (n) => exit(n, true),
    exit: (n) => exit(n, false),
    term: (n) => checks.stepSignaled(n, 'SIGTERM'),
    kill: (n) => checks.stepSignaled(n, 'SIGKILL'),
    undo: (n) => checks.undoStarted(n),
    undone: (n) => checks.undoEnded(n, 0),
    undoFails: (n) => checks.undoEnded(n, 1),
    undoKilled: (n) => checks.undoEnded(n, null),
    check: (n) => (check = checks.checkStarted(n)),
    pass: () => check.ended(true),
    fail: () => check.ended(false),
    checkKilled: () => check.killed(),
    wait: (n) => (nowMs += n),
    poll: () => checks.poll(),
    lease: (n) => checks.guardSent({ kind: 'heard', limits: { stopAtMs: n, killAtMs: 2 * n, endsAtMs: 3 * n } }),
    running: () => checks.guardSent({ kind: 'running' }),
    stopping: () => checks.guardSent({ kind: 'stopping', reason: { why: 'order' } }),
    stopped: () => checks.guardSent({ kind: 'stopped', reason: { why: 'order' } }),
    giveUp: (n) => checks.guardSent({ kind: 'stopping', reason: failure(n) }),
    restart: (n) => checks.guardSent({ kind: 'restarting', step: plan.steps[n]!.name, reason: failure(n), left: 0 }),
    unhealthy: () =>
      checks.guardSent({
        kind: 'restarting',
        step: 'db',
        reason: { why: 'unhealthy', step: 'db', detail: '' },
        left: 0,
      }),
    secondSignal: () => checks.aborted('kill requested'),
    guardDies: () => checks.aborted('guard died'),
  };
  for (const event of `lease 9000, ${script}`.split(', ')) {
    const [name, n] = event.split(' ');
    events[name!]!(Number(n));
  }
  return { checks, violations };
}

const up = 'start 0, done 0, start 1, check 1, pass, start 2, running';
const down = `${up}, stopping, term 2, exit 2, term 1, exit 1`;

test.each([
  [`${down}, undo 0, undone 0, guardDies`, true],
  [`${down}, undo 0, undone 0, guardDies, undo 0`, false],
  [`${down}, undo 0, undone 0, guardDies, undo 0, undoFails 0`, false],
  [`${down}, undo 0, undone 0, guardDies, undo 0, undoFails 0, undo 0, undone 0`, true],
  ['start 0, exit 0, giveUp 0, undo 0, guardDies, undoKilled 0, undo 0', false],
  ['start 0, exit 0, giveUp 0, undo 0, guardDies, undoKilled 0, undo 0, undoFails 0', true],
])('after %s, the run is cleaned up, and isFinished is %s', (script, isFinished) => {
  const { checks, violations } = playOnChecks(script);
  expect([violations, checks.isCleanedUp, checks.isFinished]).toEqual([[], true, isFinished]);
});

test('accepts a run that starts and stops in order', () => {
  expect(play(`${down}, undo 0, undone 0, stopped, wait 5000, poll`)).toEqual([]);
});

test.each([
  ['start 0, start 1', 'before the earlier steps are up'],
  ['start 0, done 0, start 1, check 1, fail, start 2', 'before the earlier steps are up'],
  ['start 0, done 0, stopping, start 1', 'while it is stopping'],
  ['start 0, done 0, start 1, running', 'ready before all steps are up'],
  ['start 0, done 0, wait 200, poll', 'does not continue after disk'],
  ['start 0, done 0, start 1, wait 200, poll', 'never runs the monitor'],
  [`${up}, term 2`, 'without a reason'],
  [`${up}, stopping, term 1`, 'stops db before the later steps'],
  [`${up}, stopping, term 2, wait 900, kill 2`, 'kills program before its stop timeout'],
  [`${up}, stopping, term 2, wait 1200, poll`, 'makes no progress in stopping'],
  [`${up}, stopping, undo 0`, 'undoes disk before the later steps'],
  ['undo 0', 'which has not started'],
  ['start 0, stopping, undo 0', 'while it is running'],
  [`${down}, undo 0, undone 0, undo 0`, 'undoes disk twice'],
  [`${down}, undo 0, undoKilled 0`, 'kills the undo command'],
  [`${down}, undo 0, wait 2000, undoKilled 0`, 'kills the undo command'],
  [`${down}, undo 0, undoFails 0, stopped`, 'stopped before its cleanup'],
  [`${down}, undo 0, undoFails 0, wait 1200, poll`, 'does not retry'],
  [`${down}, stopped`, 'stopped before its cleanup'],
  [`${up}, lease 100, wait 200, poll`, 'its lease was not renewed'],
  [`${up}, guardDies, wait 200, poll`, 'outlives its guard'],
  [`${up}, secondSignal, wait 200, poll`, 'survives a second signal'],
  [`${up}, exit 2, poll`, 'ignores the exit of program'],
  [`${up}, giveUp 2`, 'blames program'],
  [`${up}, exit 1, giveUp 1`, 'has restarts left'],
  [`${up}, exit 2, restart 2`, 'more often than allowed'],
  [`${up}, exit 1, restart 1, start 1`, 'again before the cleanup'],
  [`${up}, wait 500, check 1, fail, unhealthy`, 'has not failed often enough'],
  [`${up}, wait 500, check 1, fail, wait 500, check 1, fail, wait 500, check 1`, 'runs again after 2 failures'],
  [`${up}, wait 100, check 1`, 'runs before its interval'],
  [`${up}, wait 500, check 1, check 1`, 'runs twice'],
  [`${up}, wait 500, check 1, checkKilled`, 'killed before its timeout'],
  [`${up}, wait 500, check 1, wait 200, poll`, 'outlives its timeout'],
  [`${up}, wait 600, poll`, 'has stopped running'],
  [`${down}, wait 500, check 1`, 'while its step is not up'],
])('after %s, reports "%s"', (script, violation) => {
  expect(play(script)).toEqual([expect.stringContaining(violation)]);
});

test.each<[string, (checks: HookChecks) => void]>([
  ['before undoing the leftovers', (checks) => checks.programStarted(5)],
  ['has no leftovers', (checks) => checks.leftoverUndone(1)],
  ['two hooks at the same time', (checks) => checks.hookStarted({ STANDBY_ROLE: 'active' })],
  ['the role standby after standby', (checks) => checks.hookStarted({ STANDBY_ROLE: 'standby' })],
  ['exits before its hook has run', (checks) => checks.exited()],
])('reports a runner with "%s"', (violation, act) => {
  const violations: string[] = [];
  const checks = new HookChecks(plan, (text) => void violations.push(text));
  checks.hookStarted({ STANDBY_ROLE: 'standby' });
  act(checks);
  expect(violations).toContainEqual(expect.stringContaining(violation));
});
