import { FatalError } from '@quorate/base';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { PromMeter } from './prometheus.ts';

function meter(): PromMeter {
  return new PromMeter({ processMetrics: false });
}

async function linesOf(from: PromMeter): Promise<string[]> {
  return (await from.text()).split('\n').filter((line) => line !== '');
}

test('exposes counters and gauges with help, type and labels, starting at 0', async () => {
  const on = meter();
  const put = on.counter({ name: 'ops_total', help: 'Operations.', labels: { op: 'put', code: 'OK' } });
  on.counter({ name: 'ops_total', help: 'Operations.', labels: { op: 'get', code: 'OK' } });
  on.gauge({ name: 'has_leader', help: 'Whether there is one.' }).set(1);
  put.add();
  put.add(41);
  expect(await linesOf(on)).toEqual([
    '# HELP ops_total Operations.',
    '# TYPE ops_total counter',
    'ops_total{code="OK",op="put"} 42',
    'ops_total{code="OK",op="get"} 0',
    '# HELP has_leader Whether there is one.',
    '# TYPE has_leader gauge',
    'has_leader 1',
  ]);
});

test('returns the same handle for the same name and labels in any order', async () => {
  const on = meter();
  on.counter({ name: 'n', help: 'h', labels: { a: '1', b: '2' } }).add();
  on.counter({ name: 'n', help: 'h', labels: { b: '2', a: '1' } }).add();
  expect(await linesOf(on)).toContain('n{a="1",b="2"} 2');
});

test('escapes label values', async () => {
  const on = meter();
  on.counter({ name: 'n', help: 'h', labels: { a: 'x"\\\n' } }).add();
  expect(await linesOf(on)).toContain('n{a="x\\"\\\\\\n"} 1');
});

test('reads an observed gauge at scrape time, using the latest callback', async () => {
  const on = meter();
  let size = 1;
  on.observedGauge({ name: 'size', help: 'h' }, () => -1);
  on.observedGauge({ name: 'size', help: 'h' }, () => size);
  expect(await linesOf(on)).toContain('size 1');
  size = 7;
  expect(await linesOf(on)).toContain('size 7');
});

test('a histogram counts each observation in its bucket and all higher ones', async () => {
  const on = meter();
  const seconds = on.histogram({ name: 's', help: 'h', labels: { op: 'put' } }, [0.1, 1]);
  for (const value of [0.05, 0.1, 0.5, 5]) seconds.observe(value);
  expect(await linesOf(on)).toEqual([
    '# HELP s h',
    '# TYPE s histogram',
    's_bucket{op="put",le="0.1"} 2',
    's_bucket{op="put",le="1"} 3',
    's_bucket{op="put",le="+Inf"} 4',
    's_sum{op="put"} 5.65',
    's_count{op="put"} 4',
  ]);
});

test('histogram buckets are cumulative for any observations', async () => {
  const value = fc.float({ min: 0, max: 100, noNaN: true });
  await fc.assert(
    fc.asyncProperty(fc.array(value), async (values) => {
      const on = meter();
      const bounds = [0.5, 1, 10, 50];
      const handle = on.histogram({ name: 's', help: 'h' }, bounds);
      for (const observed of values) handle.observe(observed);
      const lines = await linesOf(on);
      for (const bound of bounds) {
        expect(lines).toContain(`s_bucket{le="${bound}"} ${values.filter((observed) => observed <= bound).length}`);
      }
      expect(lines).toContain(`s_count ${values.length}`);
    }),
    { numRuns: 50 },
  );
});

test('throws when a name is reused with a different type or label set', () => {
  const on = meter();
  on.counter({ name: 'n', help: 'h', labels: { a: '1' } });
  expect(() => on.gauge({ name: 'n', help: 'h', labels: { a: '1' } })).toThrow(FatalError);
  expect(() => on.counter({ name: 'n', help: 'h', labels: { b: '1' } })).toThrow(FatalError);
});

test('meters are independent of each other', async () => {
  meter().counter({ name: 'n', help: 'h' }).add();
  const other = meter();
  other.counter({ name: 'n', help: 'h' });
  expect(await linesOf(other)).toContain('n 0');
});

test('includes process metrics when enabled', async () => {
  const text = await new PromMeter({ processMetrics: true }).text();
  const linuxOnly = process.platform === 'linux' ? ['process_open_fds'] : [];
  for (const name of ['process_resident_memory_bytes', 'process_cpu_seconds_total', ...linuxOnly]) {
    expect(text).toMatch(new RegExp(`^${name} \\d`, 'm'));
  }
});

test('counts CPU time from process start', async () => {
  const { user, system } = process.cpuUsage();
  const text = await new PromMeter({ processMetrics: true }).text();
  const seconds = Number(/^process_cpu_seconds_total (\S+)$/m.exec(text)![1]);
  expect(seconds).toBeGreaterThanOrEqual((user + system) / 1e6);
});
