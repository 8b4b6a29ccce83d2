/** Starts the worker thread of a member on Node.js: its entry file, its options and its heap. */
import { createRequire } from 'node:module';
import { env, execArgv } from 'node:process';
import { Worker } from 'node:worker_threads';
import { type DataDirReference, hasCode, memberYoungGenerationMb } from '@quorate/runtime';
import { StartError } from '@quorate/server';
import type { StartThread, ThreadStartup } from './platform.ts';
import { threadProtocolVersion } from './thread/protocol.ts';

export interface WorkerData {
  readonly version: number;
  /** Undefined for an in-memory member. */
  readonly directory: DataDirReference | undefined;
  readonly startup: ThreadStartup;
}

const missingEntry =
  "thread: true needs quorate's file dist/member-thread.js, which a bundle lacks; mark quorate as external in " +
  'the bundler (in Next.js, with serverExternalPackages) and deploy it in node_modules, or remove the option';
const heapAdvice = 'its heap is full; raise --max-old-space-size, which applies to each thread';

/** The options of Node.js that concern a member: its heap, TLS, DNS, and how its modules are found. */
const inheritedOption =
  /^--(?:max[-_]old[-_]space[-_]size=|tls-m(?:in|ax)-v|(?:no-)?network-family-autoselection$|preserve-symlinks$|dns-result-order=)/;
/** Under Yarn's Plug'n'Play, no package can be found without these preloads. */
const pnpPreload = /(?<=^|\s)(?:--require|-r|--(?:experimental-)?loader)[ =](?:"[^"]*\.pnp\.[^"]*"|\S*\.pnp\.\S*)/g;

const resolveEntry = (): string => createRequire(import.meta.url).resolve('#member-thread');

/** Throws StartError if `findEntry` does not find the thread's entry file. */
export function prepareWorker(findEntry: () => string = resolveEntry): StartThread {
  let entry: string;
  try {
    entry = findEntry();
  } catch (cause) {
    throw Object.assign(new StartError(missingEntry), { cause });
  }
  return ({ directory }, startup, listener) => {
    const worker = new Worker(entry, {
      name: 'quorate member',
      workerData: { version: threadProtocolVersion, directory: directory?.(), startup } satisfies WorkerData,
      execArgv: [],
      env: { ...env, NODE_OPTIONS: threadOptionsOf(env['NODE_OPTIONS'] ?? '', execArgv) },
      resourceLimits: { maxYoungGenerationSizeMb: memberYoungGenerationMb() },
    });
    let failure: Error | undefined;
    const onExit = (code: number): void => listener.exited(failure ?? new Error(`it exited with code ${code}`));
    worker.on('message', (batch) => listener.receive(batch));
    worker.on('error', (error) => {
      failure ??= hasCode(error, 'ERR_WORKER_OUT_OF_MEMORY') ? new Error(heapAdvice, { cause: error }) : error;
    });
    worker.once('exit', onExit);
    return {
      post: (batch) => worker.postMessage(batch, [batch[0].buffer]),
      unref: () => worker.unref(),
      terminate: async () => {
        worker.off('exit', onExit);
        // Otherwise, the process could exit before the caller has released the directory.
        worker.ref();
        await worker.terminate();
      },
    };
  };
}

/**
 * Returns the thread's NODE_OPTIONS. It leaves out the application's preloads and loaders, which
 * would start a second tracer or compiler, or the application itself.
 */
export function threadOptionsOf(nodeOptions: string, commandLine: readonly string[]): string {
  const words = [nodeOptions, ...commandLine].join(' ').replace(/(space[-_]size|result-order) +/g, '$1=');
  const inherited = words.split(/\s+/).filter((word) => inheritedOption.test(word));
  return [...(nodeOptions.match(pnpPreload) ?? []), ...inherited].join(' ');
}
