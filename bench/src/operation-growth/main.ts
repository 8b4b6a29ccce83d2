/**
 * Runs each public operation and recipe at sizes n and 10n against one member, and reports the CPU
 * time and the heap allocations per operation. An operation that scales costs the same at both.
 *
 *   npm run bench -- operation-growth [--only withLock,job] [--pages]
 *
 * `--only` selects the scenarios whose name contains one of the words. `--pages` instead
 * measures pages in both directions, in prefixes of 20,000 and 200,000 keys.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { parseArgs } from 'node:util';
import { Client } from 'quorate/client';
import { resultsDirectory, writeResults } from '../common/results.ts';
import { Member } from '../servers/member.ts';
import { lockScenarios } from './lock-scenarios.ts';
import { recipeScenarios } from './recipe-scenarios.ts';
import { type Cost, formatOperationGrowth, type OperationGrowthRow } from './report.ts';
import { repeat, type Scenario } from './scenario.ts';
import { pageScenarios, storeScenarios } from './store-scenarios.ts';
import { readUsage, type Usage } from './usage.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    pages: { type: 'boolean', default: false },
    directory: { type: 'string', default: tmpdir() },
    output: { type: 'string', default: resultsDirectory },
  },
});
const port = 25_970;
/** A measurement at n is short, so one garbage collection or background task can multiply its cost. */
const measurementCount = 3;

const directory = mkdtempSync(join(values.directory, 'quorate-bench-operation-growth-'));
const socket = join(directory, 'usage');
const probe = new URL(`./usage.js?${new URLSearchParams({ socket })}`, import.meta.url);
const member = new Member({ kind: 'kvd', directory, port, probe });
const words = values.only.split(',');
const rows: OperationGrowthRow[] = [];
try {
  await member.start();
  for (const scenario of values.pages ? pageScenarios : [...storeScenarios, ...lockScenarios, ...recipeScenarios]) {
    if (!words.some((word) => scenario.operation.includes(word))) continue;
    rows.push(await measure(scenario));
    process.stderr.write(`${formatOperationGrowth(rows).split('\n').at(-1)}\n`);
  }
} finally {
  await member.kill();
  rmSync(directory, { recursive: true, force: true });
}
process.stdout.write(`${formatOperationGrowth(rows)}\n\nwritten to ${writeResults(values.output, { rows })}\n`);

async function measure(scenario: Scenario): Promise<OperationGrowthRow> {
  const { operation, grows, size } = scenario;
  // Without a warm-up, JIT compilation would inflate the cost at n and hide growth.
  await medianCost(scenario, size, measurementCount);
  const small = await medianCost(scenario, size, measurementCount);
  // The setup at 10n is slow. Its one trial measures ten times the operations, or several samples.
  return { operation, grows, size, small, large: await medianCost(scenario, 10 * size, 1) };
}

/** Runs trials until it has at least `count` measurements, and returns the one with the median CPU time. */
async function medianCost(scenario: Scenario, size: number, count: number): Promise<Cost> {
  const costs: Cost[] = [];
  while (costs.length < count) costs.push(...(await runTrial(scenario, size)));
  const cpuOf = ({ member, client }: Cost): number => member.cpuMicros + client.cpuMicros;
  return costs.sort((a, b) => cpuOf(a) - cpuOf(b))[Math.floor(costs.length / 2)]!;
}

async function runTrial(scenario: Scenario, size: number): Promise<Cost[]> {
  const clients: Client[] = [];
  const open = (): Client => clients[clients.push(new Client({ endpoints: [member.endpoint] })) - 1]!;
  const costs: Cost[] = [];
  const measureWork = async (count: number, work: () => Promise<unknown>): Promise<void> => {
    const before = { member: await memberUsage(), client: readUsage() };
    await work();
    const client = perOperation(before.client, readUsage(), count);
    costs.push({ member: perOperation(before.member, await memberUsage(), count), client });
  };
  try {
    await scenario.run({ size, client: open(), connect: open, measure: measureWork });
  } finally {
    for (const client of clients) client.close();
  }
  await emptyStore();
  if (costs.length === 0) throw new Error(`the scenario "${scenario.operation}" measured nothing`);
  return costs;
}

async function memberUsage(): Promise<Usage> {
  return (await json(connect(socket))) as Usage;
}

function perOperation(before: Usage, after: Usage, count: number): Usage {
  return {
    cpuMicros: (after.cpuMicros - before.cpuMicros) / count,
    allocatedBytes: (after.allocatedBytes - before.allocatedBytes) / count,
  };
}

/** Removes all keys, leases and history. */
async function emptyStore(): Promise<void> {
  const client = new Client({ endpoints: [member.endpoint] });
  try {
    const { leases } = await client.lease.list();
    // A lease may expire first.
    await repeat(leases.length, (i) => client.lease.revoke(leases[i]!.id).catch(() => {}));
    await client.kv.put('advances the revision', '');
    const { header } = await client.kv.delete('\0', { fromKey: true });
    await client.kv.compact(header.revision, { physical: true });
  } finally {
    client.close();
  }
}
