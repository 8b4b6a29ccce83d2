import type { Plan } from '@quorate/standby/runner';
import { describe, expect, test } from 'vitest';
import { valuesOf } from '../command.ts';
import type { Flag } from '../flags.ts';
import { planFlags, planOf } from './standby-plan.ts';

function plan(given: Partial<Record<keyof typeof planFlags, unknown>>, ...program: string[]): Plan {
  const flags = Object.entries(given).map(([name, value]): [Flag, unknown] => [
    planFlags[name as keyof typeof planFlags],
    value,
  ]);
  return planOf(valuesOf(planFlags, new Map(flags)), program);
}

const shell = (command: string): string[] => ['/bin/sh', '-c', command];

describe('planOf', () => {
  test('orders the steps as given, with the program last', () => {
    const step = ['disk=mount -t nfs a=b', 'db=postgres -D /data &', 'wait=a && b'];
    expect(plan({ step, undo: ['disk=umount /data'] }, 'serve', '-x').steps).toEqual([
      { name: 'disk', command: shell('mount -t nfs a=b'), stays: false, undo: shell('umount /data') },
      { name: 'db', command: shell('postgres -D /data'), stays: true },
      { name: 'wait', command: shell('a && b'), stays: false },
      { name: 'program', command: ['serve', '-x'], stays: true, lacksLogin: false },
    ]);
  });

  test('adds a health check only with --health', () => {
    expect(plan({}, 'serve').health).toBeUndefined();
    expect(plan({ health: 'curl -f localhost', healthAttempts: 2 }, 'serve').health).toEqual({
      command: shell('curl -f localhost'),
      intervalMs: 5_000,
      timeoutMs: 5_000,
      attempts: 2,
      startMs: 60_000,
    });
  });

  test('applies monitors and restart limits to individual steps', () => {
    const given = {
      step: ['db=postgres &'],
      monitor: ['db=pg_isready'],
      monitorOptions: ['db=interval=10s  start=5m attempts=2'],
      restarts: ['db=3', 'program=1'],
      healthTimeout: 2_000,
    };
    const monitor = {
      command: shell('pg_isready'),
      intervalMs: 10_000,
      timeoutMs: 2_000,
      attempts: 2,
      startMs: 300_000,
    };
    expect(plan(given, 'serve').steps).toMatchObject([
      { monitor, restarts: 3 },
      { name: 'program', restarts: 1 },
    ]);
  });

  test('puts virtual IPs before all other steps', () => {
    const { steps } = plan({ virtualIp: ['10.0.0.100 dev eth0'], step: ['disk=mount /data'] }, 'serve');
    expect(steps.map(({ name }) => name)).toEqual(['address 10.0.0.100', 'disk', 'program']);
  });

  test.each([
    [{ virtualIp: ['10.0.0.100 dev eth0'] }, 'nothing to run'],
    [{ step: ['a=b'], watchdog: '/tmp/none' }, '--watchdog: no such device: /tmp/none'],
    [{ step: ['a=b'], withholdLogin: true }, '--withhold-login needs a program after --'],
    [{ step: ['a=b'], watchdogTimeout: 1 }, '--watchdog-timeout needs --watchdog'],
    [{ virtualIp: ['10.0.0'] }, '--virtual-ip 10.0.0: expected an address such as'],
    [{}, 'nothing to run: specify a program after --, or a --step'],
    [{ step: ['mount /data'] }, "--step mount /data: expected name=command, such as disk='mount /data'"],
    [{ step: ['disk='] }, "--step disk=: expected name=command, such as disk='mount /data'"],
    [{ step: ['a=b', 'a=c'] }, 'two steps have the name a'],
    [{ step: ['a=b'], undo: ['b=c'] }, '--undo b=…: no --step has this name'],
    [{ step: ['a=b'], stopTimeout: 0 }, '--stop-timeout must be greater than 0'],
    [{ step: ['a=b'], health: 'true', healthAttempts: -1 }, '--health-attempts must be greater than 0'],
    [{ step: ['a=b'], monitor: ['b=c'] }, '--monitor b=…: no step has this name'],
    [{ step: ['a=b'], monitorOptions: ['a=start=1m'] }, '--monitor-options a=…: no --monitor has this name'],
    [{ step: ['a=b'], monitor: ['a=c'], monitorOptions: ['a=every=1m'] }, '--monitor-options: expected interval, '],
    [
      { step: ['a=b'], monitor: ['a=c'], monitorOptions: ['a=timeout=1'] },
      '--monitor-options timeout must be a duration',
    ],
    [
      { step: ['a=b'], monitor: ['a=c'], monitorOptions: ['a=interval=0s'] },
      '--monitor-options interval must be greater',
    ],
    [{ step: ['a=b'], restarts: ['a=often'] }, '--restarts a must be a whole number of at least 0, not often'],
  ])('rejects %j', (given, message) => {
    expect(() => plan(given)).toThrow(Buffer.from(message).toString('latin1'));
  });
});
