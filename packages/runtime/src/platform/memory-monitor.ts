/**
 * Warns when the process nears its heap limit or its container's memory limit. V8 aborts on a full
 * heap and the kernel OOM-kills the container, and neither reports what used the memory.
 */
import { getHeapStatistics } from 'node:v8';
import type { Clock, LogFields, Meter, Problem, Problems, Timer } from '@quorate/base';
import { memoryLimitBytes, memoryUse } from '@quorate/base/node';

const pollIntervalMs = 1_000;
/** The minimum of this many samples approximates the heap usage after garbage collection. */
const sampleCount = 5;
const nearlyFull = 0.8;

/** Memory usage and its limit. */
export interface MemoryUse {
  readonly usedBytes: number;
  readonly limitBytes: number;
}

interface MemorySources {
  heap(): MemoryUse;
  /** Returns the process's usage against its container limit, or undefined if there is no limit. */
  container(): MemoryUse | undefined;
}

export interface MemoryWatchOptions {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly problems: Problems;
  /** Returns counts of the likely memory consumers, for the log. */
  readonly content: () => LogFields;
  /** Overrides the memory statistics in tests. */
  readonly sources?: MemorySources;
}

/** Starts monitoring memory, and returns a function that stops it. */
export function watchMemory(options: MemoryWatchOptions): () => void {
  const { clock, meter, problems, content, sources = processMemory } = options;
  const { limitBytes } = sources.heap();
  meter.gauge({ name: 'quorate_heap_limit_bytes', help: 'Maximum size of the JavaScript heap.' }).set(limitBytes);
  const heapBytes: number[] = [];
  let timer: Timer;
  const sample = (): void => {
    timer = clock.after(pollIntervalMs, sample);
    heapBytes.push(sources.heap().usedBytes);
    if (heapBytes.length < sampleCount) return;
    const heap = { usedBytes: Math.min(...heapBytes.splice(0)), limitBytes };
    problems.report('heap', memoryProblem('heap', heap, content));
    const container = sources.container();
    problems.report('memory', container && memoryProblem('container', container, content));
  };
  sample();
  return () => timer.cancel();
}

function memoryProblem(
  kind: 'heap' | 'container',
  { usedBytes, limitBytes }: MemoryUse,
  content: () => LogFields,
): Problem | undefined {
  if (usedBytes < nearlyFull * limitBytes) return undefined;
  const advice =
    kind === 'heap'
      ? 'find the client that causes the usage, or raise --max-old-space-size in NODE_OPTIONS'
      : "find the client that causes the usage, or raise the container's memory limit";
  const message = `memory is low: the ${kind} is almost full, and this member will crash at the limit`;
  return { level: 'error', message, facts: { usedBytes, limitBytes, ...content(), advice } };
}

/**
 * The configured heap limit. V8 reports a limit that includes up to 192 MiB of young generation,
 * but aborts when the old generation exceeds this setting.
 */
const givenLimitBytes = heapLimitIn(`${process.env['NODE_OPTIONS'] ?? ''} ${process.execArgv.join(' ')}`);

/** Returns the last --max-old-space-size in `options` in bytes, or infinity if there is none. */
export function heapLimitIn(options: string): number {
  const mebibytes = [...options.matchAll(/--max[-_]old[-_]space[-_]size[= ](\d+)/g)].at(-1)?.[1];
  return mebibytes === undefined ? Number.POSITIVE_INFINITY : Number(mebibytes) * 1024 ** 2;
}

const processMemory: MemorySources = {
  heap: () => {
    const { used_heap_size: usedBytes, heap_size_limit: limitBytes } = getHeapStatistics();
    return { usedBytes, limitBytes: Math.min(limitBytes, givenLimitBytes) };
  },
  container: () => {
    const limitBytes = memoryLimitBytes();
    return limitBytes === undefined ? undefined : { usedBytes: memoryUse()(), limitBytes };
  },
};
