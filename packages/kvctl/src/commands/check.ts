/**
 * `check perf` and `check datascale`: run a write workload under a dedicated prefix, report the
 * result and delete the keys. Workloads, thresholds and output match etcdctl.
 */
import type { FlagValues } from '@quorate/base';
import type { Client, TlsOptions } from '@quorate/client';
import { errorText, systemRandom } from '@quorate/client/internal';
import { checkTimeoutMs, deleteAll, requireEmptyPrefix } from '../check-prefix.ts';
import { type Command, command, group } from '../command.ts';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, stringFlag } from '../flags.ts';
import { untilInterrupted } from '../interrupt.ts';
import type { Terminal } from '../io.ts';
import { type Session, withSession } from '../session.ts';
import { fromText, toBytes } from '../text/bytes.ts';
import { quote } from '../text/quote.ts';
import { type LoadPlan, type LoadReport, runLoad } from '../write-load.ts';
import { consistencyCommand } from './check-consistency.ts';

type CheckFlags = FlagValues<ReturnType<typeof checkFlags>>;

type Size = 's' | 'm' | 'l' | 'xl';

const sizes: Readonly<Record<string, Size>> = {
  s: 's',
  small: 's',
  m: 'm',
  medium: 'm',
  l: 'l',
  large: 'l',
  xl: 'xl',
  xLarge: 'xl',
};

const perfLoads = {
  s: { perSecond: 150, connections: 50 },
  m: { perSecond: 1_000, connections: 200 },
  l: { perSecond: 8_000, connections: 500 },
  xl: { perSecond: 15_000, connections: 1_000 },
} as const satisfies Record<Size, { perSecond: number; connections: number }>;

const scaleLoads = {
  s: { writes: 10_000, connections: 50 },
  m: { writes: 100_000, connections: 200 },
  l: { writes: 1_000_000, connections: 500 },
  xl: { writes: 3_000_000, connections: 1_000 },
} as const satisfies Record<Size, { writes: number; connections: number }>;

const perfSeconds = 60;
/**
 * Thresholds for `check perf`: the fraction of the target throughput, and the maximum and standard
 * deviation of the latency in seconds.
 */
const perfLimits = { share: 0.9, slowest: 0.5, stddev: 0.1 } as const;

const perfCommand: Command = command({
  name: 'perf',
  isLong: true,
  summary: 'Tests write throughput and latency against fixed thresholds',
  flags: checkFlags('/etcdctl-check-perf/'),
  more: `Writes for ${perfSeconds} seconds: 150 writes/s on 50 connections with --load s, 1000 on 200 with m,
8000 on 500 with l, and 15000 on 1000 with xl. Passes if throughput exceeds 90% of that rate, no
write fails or takes longer than 500 ms, and the standard deviation of the latency is at most 100
ms.
`,
  run: ({ flags, line, terminal }) => {
    const { perSecond, connections } = perfLoads[sizeOf(flags)];
    const durationMs = perfSeconds * 1_000;
    return withSession({ terminal, line }, async (session) => {
      await requireEmptyPrefix(session, flags.prefix);
      const load = { connections, plan: { perSecond, durationMs }, key: 256, value: 1_024 };
      const report = await writeAll(session, flags, load);
      await cleanUp(session, flags);
      reportPerf(terminal, report, perSecond);
    });
  },
});

const datascaleCommand: Command = command({
  name: 'datascale',
  isLong: true,
  summary: 'Measures how much memory a member needs for a given amount of data',
  flags: checkFlags('/etcdctl-check-datascale/'),
  more: `Writes 10000 keys of 1 kB with --load s, 100000 with m, 1000000 with l, or 3000000 with xl, and
prints the increase in resident memory of the member at the first endpoint.
`,
  run: ({ flags, line, terminal }) => {
    const { writes, connections } = scaleLoads[sizeOf(flags)];
    return withSession({ terminal, line }, async (session) => {
      await requireEmptyPrefix(session, flags.prefix);
      const before = await residentBytes(session, 'before');
      terminal.out(
        `Start data scale check for work load [${writes} key-value pairs, 1024 bytes per key-value, ${connections} concurrent clients].\n`,
      );
      const report = await writeAll(session, flags, { connections, plan: { writes }, key: 512, value: 512 });
      const after = await residentBytes(session, 'after').catch(async (error: unknown) => {
        await cleanUp(session, flags);
        throw error;
      });
      await cleanUp(session, flags);
      if (showErrors(terminal, report)) throw new ExitError(Exit.error, '');
      const megabytes = (after - before) / (1024 * 1024);
      terminal.out(`PASS: Approximate system memory used : ${megabytes.toFixed(2)} MB.\n`);
    });
  },
});

export const checkCommand: Command = group({
  name: 'check',
  summary: 'Tests the performance and consistency of a cluster',
  commands: [perfCommand, datascaleCommand, consistencyCommand],
});

function checkFlags(prefix: string) {
  return {
    load: stringFlag({
      argument: 'size',
      value: 's',
      help: 'workload size: s (small), m (medium), l (large) or xl (xLarge)',
    }),
    prefix: stringFlag({ argument: 'prefix', value: prefix, help: 'key prefix that the check writes under' }),
    autoCompact: booleanFlag({ help: 'compact the history after the check' }),
    autoDefrag: booleanFlag({ help: 'defragment the endpoints after the check' }),
  };
}

function sizeOf({ load }: CheckFlags): Size {
  const size = Object.hasOwn(sizes, load) ? sizes[load] : undefined;
  if (size === undefined) throw new ExitError(Exit.badFeature, `unknown load option ${load}`);
  return size;
}

interface CheckLoad {
  readonly connections: number;
  readonly plan: LoadPlan;
  /** Key size in bytes, excluding the prefix. */
  readonly key: number;
  readonly value: number;
}

/** Runs the workload. Stops early on SIGINT or SIGTERM, so that the keys can still be deleted. */
function writeAll(
  session: Session,
  flags: CheckFlags,
  { connections, plan, key, value }: CheckLoad,
): Promise<LoadReport> {
  const { terminal } = session;
  const clients: Client[] = Array.from({ length: connections }, () => session.open());
  const prefix = toBytes(flags.prefix);
  const zeros = Buffer.alloc(value);
  const write = (connection: number): Promise<unknown> =>
    clients[connection]!.kv.put(randomKey(prefix, key), zeros, {}, { timeoutMs: checkTimeoutMs });
  return untilInterrupted(terminal, (signal) =>
    runLoad({ clock: terminal.io.clock, connections, plan, write, signal }, (error) => fromText(errorText(error))),
  );
}

/** Returns a key of random bytes padded with zeros, as etcdctl does. */
function randomKey(prefix: Buffer, size: number): Buffer {
  const key = Buffer.alloc(prefix.length + size);
  prefix.copy(key);
  key.writeUInt32BE(systemRandom.below(2 ** 32), prefix.length);
  key.writeUInt32BE(systemRandom.below(2 ** 32), prefix.length + 4);
  return key;
}

/**
 * Deletes the keys of the check. A failed deletion is reported, but does not invalidate the result.
 */
async function cleanUp(session: Session, flags: CheckFlags): Promise<void> {
  const { client, terminal } = session;
  const call = { timeoutMs: checkTimeoutMs };
  let revision: number;
  try {
    revision = await deleteAll(session, flags.prefix);
  } catch (error) {
    terminal.out(`FAIL: Cleanup failed during key deletion: ERROR(${fromText(errorText(error))})\n`);
    return;
  }
  if (flags.autoCompact) {
    terminal.out(`Compacting with revision ${revision}\n`);
    await client.kv.compact(revision, { physical: true }, call);
    terminal.out(`Compacted with revision ${revision}\n`);
  }
  if (!flags.autoDefrag) return;
  for (const endpoint of client.endpoints) {
    const name = quote(fromText(endpoint));
    terminal.out(`Defragmenting ${name}\n`);
    await client.maintenance.defragment(endpoint, call);
    terminal.out(`Defragmented ${name}\n`);
  }
}

function reportPerf(terminal: Terminal, report: LoadReport, perSecond: number): void {
  const { writesPerSecond, slowest, stddev } = report;
  const shown = Math.floor(writesPerSecond) + 1;
  const checks = [
    !showErrors(terminal, report),
    verdict(terminal, writesPerSecond / perSecond > perfLimits.share, {
      pass: `PASS: Throughput is ${shown} writes/s`,
      fail: `FAIL: Throughput too low: ${shown} writes/s`,
    }),
    verdict(terminal, slowest <= perfLimits.slowest, {
      pass: `PASS: Slowest request took ${slowest.toFixed(6)}s`,
      fail: `Slowest request took too long: ${slowest.toFixed(6)}s`,
    }),
    verdict(terminal, stddev <= perfLimits.stddev, {
      pass: `PASS: Stddev is ${stddev.toFixed(6)}s`,
      fail: `Stddev too high: ${stddev.toFixed(6)}s`,
    }),
  ];
  if (verdict(terminal, !checks.includes(false), { pass: 'PASS', fail: 'FAIL' })) return;
  throw new ExitError(Exit.error, '');
}

function verdict(terminal: Terminal, ok: boolean, { pass, fail }: { pass: string; fail: string }): boolean {
  terminal.out(`${ok ? pass : fail}\n`);
  return ok;
}

/** Prints the write errors, and returns whether there were any. */
function showErrors(terminal: Terminal, { errors }: LoadReport): boolean {
  if (errors.size === 0) return false;
  terminal.out('FAIL: too many errors\n');
  for (const [error, count] of errors) terminal.out(`FAIL: ERROR(${error}) -> ${count}\n`);
  return true;
}

/** Returns the resident memory of the member at the first endpoint. Throws ExitError. */
async function residentBytes({ client, terminal, tls }: Session, when: 'before' | 'after'): Promise<number> {
  const endpoint = client.endpoints[0]!;
  const url = `${metricsUrl(endpoint, tls)}/metrics`;
  try {
    const text = await terminal.io.fetchText(url, tls);
    const found = /^process_resident_memory_bytes (\S+)$/m.exec(text);
    if (found !== null) return Number(found[1]);
    terminal.out('could not find: process_resident_memory_bytes\n');
  } catch (error) {
    terminal.out(`fetch error: ${fromText((error as Error).message)}\n`);
  }
  terminal.out(`FAIL: Could not read process_resident_memory_bytes ${when} the put operations.\n`);
  throw new ExitError(Exit.error, '');
}

function metricsUrl(endpoint: string, tls: TlsOptions | undefined): string {
  if (/^https?:/.test(endpoint)) return endpoint;
  return `${tls === undefined ? 'http' : 'https'}://${endpoint}`;
}
