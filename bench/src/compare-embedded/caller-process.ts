/**
 * Child process of `compare-embedded`. It opens a member with the library of one checkout, and runs
 * closed-loop callers on 10,000 keys for each turn that its parent requests.
 */
import { performance } from 'node:perf_hooks';
import { pathToFileURL } from 'node:url';

export interface EmbeddedSetup {
  /** The path of the checkout's `quorate` module. */
  readonly library: string;
  readonly dataDir: string;
  readonly kind: 'plain' | 'shared' | 'cluster';
  readonly peerPort: number;
  readonly valueBytes: number;
}

export interface Turn {
  readonly operation: 'put' | 'get';
  readonly callers: number;
  readonly durationMs: number;
}

export interface TurnResult {
  readonly calls: number;
  readonly elapsedMs: number;
  /** CPU time of all threads. */
  readonly cpuMicros: number;
}

const { library, dataDir, kind, peerPort, valueBytes } = JSON.parse(process.argv[2]!) as EmbeddedSetup;
const keys = Array.from({ length: 10_000 }, (_, i) => String(i).padStart(8, '0'));
const value = Buffer.alloc(valueBytes, 'v');
let next = 0;

async function start() {
  const { open } = (await import(pathToFileURL(library).href)) as typeof import('quorate');
  const cluster = kind === 'cluster' ? { cluster: { members: { default: `http://127.0.0.1:${peerPort}` } } } : {};
  const db = await open({
    dataDir,
    shared: kind === 'shared',
    tuning: { quotaBackendBytes: 8 * 1024 ** 3 },
    ...cluster,
  });
  await db.bytes.putAll(keys.map((key) => [key, value]));
  return db;
}

const started = start();

async function run({ operation, callers, durationMs }: Turn): Promise<TurnResult> {
  const { kv } = await started;
  const [first, cpu, startedMs] = [next, process.cpuUsage(), performance.now()];
  let isOver = false;
  setTimeout(() => {
    isOver = true;
  }, durationMs);
  const caller = async (): Promise<void> => {
    while (!isOver) {
      const key = keys[next++ % keys.length]!;
      await (operation === 'put' ? kv.put(key, value) : kv.get(key));
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  const { user, system } = process.cpuUsage(cpu);
  return { calls: next - first, elapsedMs: performance.now() - startedMs, cpuMicros: user + system };
}

process.on('message', async (turn: Turn) => process.send!(await run(turn)));
process.on('disconnect', () => process.exit());
