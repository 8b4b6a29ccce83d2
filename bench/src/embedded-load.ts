/**
 * Child process that measures closed-loop callers in a Node.js service, against either an embedded
 * member or a server. It takes the task as its first argument and prints the result as one line of
 * JSON.
 *
 * Each call creates its own promise, as in a real service. Callers cycle through 10,000 8-byte keys
 * with 256-byte values.
 */
import { performance } from 'node:perf_hooks';
import { Client, grpcTransport } from '@quorate/client';
import { Etcd3 } from 'etcd3';
import { open } from 'quorate';
import { Histogram } from './load/histogram.ts';

/** The client under test: `etcd3`, ours with its own transport, or ours over grpc-js. */
export type NodeClient = 'etcd3' | 'quorate' | 'quorate over grpc-js';

/** Describes one measurement: the member or client, the operation and the concurrency. */
export interface EmbeddedTask {
  readonly subject: { readonly dataDir: string } | { readonly endpoint: string; readonly client: NodeClient };
  readonly operation: 'put' | 'get';
  readonly callers: number;
  readonly warmUpMs: number;
  readonly durationMs: number;
}

export interface EmbeddedResult {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** CPU time of this process. It includes the server's work only if the member is embedded. */
  readonly cpuMicrosPerOperation: number;
}

interface Subject {
  put(key: string, value: Buffer): Promise<unknown>;
  get(key: string): Promise<unknown>;
  close(): Promise<void>;
}

const keys = Array.from({ length: 10_000 }, (_, i) => String(i).padStart(8, '0'));
const value = Buffer.alloc(256, 'v');
const fillBatchSize = 1_000;

async function subjectOf(subject: EmbeddedTask['subject']): Promise<Subject> {
  if ('endpoint' in subject) return clientOf(subject.client, subject.endpoint);
  const db = await open({ dataDir: subject.dataDir, tuning: { quotaBackendBytes: 8 * 1024 ** 3 } });
  return {
    put: (key, bytes) => db.kv.put(key, bytes),
    get: (key) => db.kv.get(key),
    close: () => db.close(),
  };
}

function clientOf(name: NodeClient, endpoint: string): Subject {
  if (name === 'etcd3') {
    const client = new Etcd3({ hosts: `http://${endpoint}` });
    return {
      put: (key, bytes) => client.put(key).value(bytes).exec(),
      get: (key) => client.get(key).buffer(),
      close: async () => client.close(),
    };
  }
  const client = new Client({
    endpoints: [endpoint],
    ...(name === 'quorate' ? {} : { transport: grpcTransport() }),
  });
  return {
    put: (key, bytes) => client.kv.put(key, bytes),
    get: (key) => client.kv.get(key),
    close: async () => client.close(),
  };
}

async function run(task: EmbeddedTask): Promise<EmbeddedResult> {
  const subject = await subjectOf(task.subject);
  const call = (key: string): Promise<unknown> =>
    task.operation === 'put' ? subject.put(key, value) : subject.get(key);
  // Node.js 24 closes a connection that receives thousands of calls in one write, so fill in
  // batches.
  for (let at = 0; at < keys.length; at += fillBatchSize) {
    await Promise.all(keys.slice(at, at + fillBatchSize).map((key) => subject.put(key, value)));
  }
  const histogram = new Histogram();
  const fromMs = performance.now() + task.warmUpMs;
  const untilMs = fromMs + task.durationMs;
  let next = 0;
  let cpu: NodeJS.CpuUsage | undefined;
  const caller = async (): Promise<void> => {
    for (let nowMs = performance.now(); nowMs < untilMs; ) {
      await call(keys[next++ % keys.length]!);
      const doneMs = performance.now();
      if (nowMs >= fromMs) {
        cpu ??= process.cpuUsage();
        histogram.record(doneMs - nowMs);
      }
      nowMs = doneMs;
    }
  };
  await Promise.all(Array.from({ length: task.callers }, caller));
  const used = process.cpuUsage(cpu);
  await subject.close();
  return {
    perSecond: (histogram.count * 1_000) / task.durationMs,
    p50Ms: histogram.percentileMs(0.5),
    p99Ms: histogram.percentileMs(0.99),
    cpuMicrosPerOperation: (used.user + used.system) / histogram.count,
  };
}

process.stdout.write(`${JSON.stringify(await run(JSON.parse(process.argv[2]!) as EmbeddedTask))}\n`);
