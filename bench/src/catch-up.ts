/**
 * Measures how a follower catches up from a snapshot while clients keep writing: the time it takes,
 * the effect on write latency, and the leader's memory use.
 *
 *   npm run bench -- catch-up [--store-mb 300] [--value-bytes 100,50000,1000000] [--writers 24] [--only kvd]
 *     [--written-bytes N]       size of the values written during the test (default: --value-bytes)
 *     [--puts-per-second 3000]  total rate of all writers, capped by [--mb-per-second 8]
 */
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { Client } from '@quorate/client';
import { areEqual, leaderOf, sleep, untilCaughtUp } from './cluster-state.ts';
import { type RestartableMember, startTrio } from './restartable-cluster.ts';
import type { Kind } from './servers.ts';
import { serversToCompare } from './side-by-side.ts';
import { SteadyWriters, type Writing, writeRows } from './steady-writers.ts';

const { values } = parseArgs({
  options: {
    'store-mb': { type: 'string', default: '300' },
    'value-bytes': { type: 'string', default: '100,50000,1000000' },
    'written-bytes': { type: 'string' },
    writers: { type: 'string', default: '24' },
    'puts-per-second': { type: 'string', default: '3000' },
    'mb-per-second': { type: 'string', default: '8' },
    only: { type: 'string' },
    program: { type: 'string' },
    flags: { type: 'string', default: '' },
    'usual-seconds': { type: 'string', default: '8' },
    directory: { type: 'string', default: join(tmpdir(), 'quorate-bench-catch-up') },
  },
});
const storeBytes = Number(values['store-mb']) * 1e6;
const writers = Number(values.writers);
const usualMs = Number(values['usual-seconds']) * 1_000;
const catchUpTimeoutMs = 300_000;
const basePort = 26_790;

/** Each writer has forty keys. */
function writing(valueBytes: number): Writing {
  const value = Buffer.alloc(valueBytes, 'w');
  const perSecond = Math.min(Number(values['puts-per-second']), (Number(values['mb-per-second']) * 1e6) / valueBytes);
  return { writers, perSecond, put: (writer, i) => ({ key: `written/${writer}/${i % 40}`, value }) };
}

async function measure(kind: Kind, valueBytes: number): Promise<object> {
  const directory = join(values.directory, kind);
  const flags = values.flags.split(' ').filter((flag) => flag !== '');
  const members = startTrio({ kind, directory, port: basePort, flags, program: values.program });
  const client = new Client({ endpoints: members.map(({ endpoint }) => endpoint) });
  try {
    const firstLeader = await leaderOf(client, members);
    const follower = members.find((member) => member !== firstLeader)!;
    await client.kv.put('first', '1');
    await follower.kill();
    const value = Buffer.alloc(valueBytes, 'v');
    await writeRows(client, { count: Math.ceil(storeBytes / valueBytes), valueAt: () => value });
    const leader = await leaderOf(client, members);
    const load = new SteadyWriters(client, writing(Number(values['written-bytes'] ?? valueBytes)));
    const memory = new PeakMemory(leader);
    await sleep(usualMs / 4);
    load.take();
    await sleep(usualMs);
    const [usual, usualBytes] = [load.take(), memory.take()];
    const { raftTerm } = await client.maintenance.status(leader.endpoint);
    const startMs = performance.now();
    follower.restart();
    const isCaughtUp = await untilCaughtUp(follower, members, catchUpTimeoutMs);
    const levelS = (performance.now() - startMs) / 1_000;
    const [meanwhile, bytes] = [load.take(), memory.take()];
    memory.stop();
    await load.stop();
    const after = await client.maintenance.status(members.find((member) => member !== follower)!.endpoint);
    return {
      kind,
      storeMb: storeBytes / 1e6,
      valueBytes,
      levelS: isCaughtUp ? Number(levelS.toFixed(1)) : 'never',
      usual,
      meanwhile,
      errors: load.errors,
      elections: Number(after.raftTerm) - Number(raftTerm),
      usualMb: Math.round(usualBytes / 1e6),
      peakMb: Math.round(bytes / 1e6),
      isEqual: isCaughtUp && (await areEqual(client, members)),
    };
  } finally {
    client.close();
    await Promise.all(members.map((member) => member.kill()));
    if (process.env['KEEP'] === undefined) rmSync(directory, { recursive: true, force: true });
  }
}

/** The most memory the leader had since the last call. */
class PeakMemory {
  readonly #member: RestartableMember;
  readonly #timer: ReturnType<typeof setInterval>;
  #bytes = 0;

  constructor(member: RestartableMember) {
    this.#member = member;
    this.#timer = setInterval(() => this.#sample(), 100);
  }

  take(): number {
    const bytes = this.#bytes;
    this.#bytes = 0;
    return bytes;
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  #sample(): void {
    this.#bytes = Math.max(this.#bytes, this.#member.heapBytes());
  }
}

for (const valueBytes of values['value-bytes'].split(',').map(Number)) {
  for (const kind of serversToCompare(values.only)) {
    process.stdout.write(`${JSON.stringify(await measure(kind, valueBytes))}\n`);
  }
}
process.exit(0);
