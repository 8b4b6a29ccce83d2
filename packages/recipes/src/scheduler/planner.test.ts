import { describe, expect, test } from 'vitest';
import { DueTimes, type Missed } from './due-times.ts';
import type { LastRun } from './last-run.ts';
import { Planner } from './planner.ts';

const minuteMs = 60_000;
const dayMs = 1_440 * minuteMs;
const yearMs = 365 * dayMs;

interface HostOptions {
  readonly timeZone?: string;
  readonly missed?: Missed;
  readonly offsetMs?: number;
}

/** Hosts that share one record. Runs finish immediately. */
class Fleet {
  nowMs = Date.parse('2027-03-01T00:00:00Z');
  record: LastRun | undefined;
  readonly runs: string[] = [];
  readonly hosts = new Set<{ readonly planner: Planner; offsetMs: number }>();

  start(cron: string, { timeZone = 'UTC', missed = 'once', offsetMs = 0 }: HostOptions = {}) {
    const host = { planner: new Planner(new DueTimes(cron, timeZone, missed), this.nowMs + offsetMs), offsetMs };
    this.hosts.add(host);
    this.#poll();
    return host;
  }

  /** Advances to the next occurrence of a UTC time of day, in steps of five minutes. */
  until(time: string): void {
    do {
      this.nowMs += 5 * minuteMs;
      this.#poll();
    } while (new Date(this.nowMs).toISOString().slice(11, 16) !== time);
  }

  #poll(): void {
    for (const { planner, offsetMs } of this.hosts) {
      for (let writes = 0; ; writes++) {
        expect(writes).toBeLessThan(10);
        const plan = planner.plan(this.record, this.nowMs + offsetMs);
        if (plan.action === 'wait') break;
        this.record = plan.action === 'run' ? { ...plan.record, job: 'id' } : plan.record;
        if (plan.action === 'run') this.runs.push(new Date(plan.record.dueMs).toISOString().slice(0, 16));
      }
    }
  }
}

describe('a changed expression', () => {
  test.each([
    ['cron', '10 3 * * *', 'UTC', '2027-03-02T03:10'],
    ['time zone', '0 3 * * *', 'Atlantic/Azores', '2027-03-02T04:00'],
  ])('does not run for a time before the deploy: %s', (_, cron, timeZone, nextRun) => {
    const fleet = new Fleet();
    fleet.start('0 3 * * *');
    fleet.until('05:00');
    fleet.hosts.clear();
    fleet.start(cron, { timeZone, missed: 'all' });
    fleet.until('05:00');
    expect(fleet.runs).toEqual(['2027-03-01T03:00', nextRun]);
  });

  test('still makes up a time that was missed after the deploy', () => {
    const fleet = new Fleet();
    fleet.start('0 3 * * *');
    fleet.until('05:00');
    fleet.hosts.clear();
    fleet.start('0 6 * * *');
    fleet.hosts.clear();
    fleet.until('07:00');
    fleet.start('0 6 * * *');
    expect(fleet.runs).toEqual(['2027-03-01T03:00', '2027-03-01T06:00']);
  });

  test('leaves the old one running when a canary is rolled back', () => {
    const fleet = new Fleet();
    fleet.start('0 3 * * *');
    fleet.until('05:00');
    const canary = fleet.start('0 4 * * *');
    fleet.until('06:00');
    fleet.hosts.delete(canary);
    fleet.until('06:00');
    expect(fleet.runs).toEqual(['2027-03-01T03:00', '2027-03-02T03:00']);
  });

  test.each([
    ['0 3 * * *', ['2027-02-28T03:00']],
    ['10 3 * * *', []],
  ])('is inferred from the last run in a record of 0.9.0: %s', (cron, runs) => {
    const fleet = new Fleet();
    fleet.record = { dueMs: Date.parse('2027-02-27T03:00Z'), job: 'id' };
    fleet.start(cron);
    expect(fleet.runs).toEqual(runs);
  });
});

describe('a wrong clock', () => {
  test('that was a year ahead on another host does not stop the schedule', () => {
    const fleet = new Fleet();
    fleet.start('0 3 * * *');
    fleet.until('05:00');
    fleet.hosts.delete(fleet.start('0 3 * * *', { offsetMs: yearMs }));
    fleet.until('05:00');
    fleet.until('05:00');
    expect(fleet.runs).toEqual(['2027-03-01T03:00', '2028-02-29T03:00', '2027-03-02T03:00', '2027-03-03T03:00']);
  });

  test('that was a year ahead on the only host does not stop the schedule', () => {
    const fleet = new Fleet();
    const host = fleet.start('0 3 * * *', { offsetMs: yearMs });
    fleet.until('05:00');
    host.offsetMs = 0;
    fleet.until('05:00');
    expect(fleet.runs).toEqual(['2028-02-29T03:00', '2027-03-02T03:00']);
  });

  test('that is ten minutes ahead causes an early run, but no second one', () => {
    const fleet = new Fleet();
    fleet.start('0 3 * * *');
    fleet.start('0 3 * * *', { offsetMs: 10 * minuteMs });
    fleet.until('05:00');
    expect(fleet.runs).toEqual(['2027-03-01T03:00']);
  });

  test('that is a year behind does not make the other hosts replay that year', () => {
    const fleet = new Fleet();
    const options = { missed: 'all' } as const;
    fleet.start('0 3 * * *', options);
    fleet.until('05:00');
    const slow = fleet.start('0 3 * * *', { ...options, offsetMs: -yearMs - 60 * minuteMs });
    fleet.until('05:00');
    fleet.hosts.delete(slow);
    fleet.start('0 3 * * *', options);
    fleet.until('05:00');
    expect(fleet.runs).toEqual(['2027-03-01T03:00', '2027-03-02T03:00', '2026-03-02T03:00', '2027-03-03T03:00']);
  });
});
