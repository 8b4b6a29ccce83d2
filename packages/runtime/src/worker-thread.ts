/**
 * Starts every worker thread, with a private channel and one policy for its options and its heap. See
 * docs/internals/member-thread.md.
 */
import { env, execArgv } from 'node:process';
import { MessageChannel, receiveMessageOnPort, Worker, type WorkerOptions } from 'node:worker_threads';
import { ignoreStderrErrorsBriefly } from '@quorate/base/node';
import { memberYoungGenerationMb } from './process-memory.ts';
import { Inbox, parentThreadSource, type ThreadPort, type ThreadSetup } from './thread-port.ts';

export type ThreadProgram =
  /** The path of a module, which calls `parentThread`. */
  | { readonly file: string }
  /**
   * CommonJS text in which `parent` is defined, so that it also works in a bundle. Unless it
   * `loadsPackages`, starting it reads no file.
   */
  | { readonly source: string; readonly loadsPackages?: boolean };

export interface WorkerThreadOptions<Received> {
  /** Shown in debuggers. */
  readonly name: string;
  readonly program: ThreadProgram;
  /** The program gets a copy as `data` of its parent. */
  readonly data?: unknown;
  /** Bounds the young generation of a `file`, as the container's limit does. */
  readonly memoryLimitBytes?: number | undefined;
  /** Takes the thread's messages in order. It must not throw. */
  readonly receive: (message: Received) => void;
  /** Called once, after the last message of a thread that exits without `terminate`. */
  readonly exited: (cause: Error) => void;
}

/** A running thread. It keeps the process alive unless `unref` is called. */
export interface WorkerThread<Sent> extends ThreadPort<Sent> {
  ref(): void;
  unref(): void;
  /** Resolves when the thread has exited, and keeps the process alive until then. */
  terminate(): Promise<void>;
}

/** The options of Node.js that concern a thread: its heap, TLS, DNS, and how its modules are found. */
const inheritedOption =
  /^--(?:max[-_]old[-_]space[-_]size=|tls-m(?:in|ax)-v|(?:no-)?network-family-autoselection$|preserve-symlinks$|dns-result-order=)/;
/** Under Yarn's Plug'n'Play, no package can be found without these preloads. */
const pnpPreload = /(?<=^|\s)(?:--require|-r|--(?:experimental-)?loader)[ =](?:"[^"]*\.pnp\.[^"]*"|\S*\.pnp\.\S*)/g;

/** Whether a thread can use the file descriptors of its parent. Each of Deno's workers has its own. */
export function threadsShareDescriptors(): boolean {
  return process.versions['deno'] === undefined;
}

/** Throws if Node.js cannot create a thread. A program that fails to load is reported to `exited`. */
export function startWorkerThread<Sent, Received>(options: WorkerThreadOptions<Received>): WorkerThread<Sent> {
  const { name, program, data, receive, exited } = options;
  const { port1: port, port2: workerPort } = new MessageChannel();
  const worker = new Worker('file' in program ? program.file : parentThreadSource + program.source, {
    ...policyFor(program, options.memoryLimitBytes),
    name,
    workerData: { port: workerPort, data } satisfies ThreadSetup,
    transferList: [workerPort],
  });
  // A response must not overtake an earlier watch event, which takes more microtasks to reach its reader.
  const inbox = new Inbox(receive, 'separately');
  let failure: Error | undefined;
  let isTerminated = false;
  port.on('message', inbox.push);
  // Only the worker decides whether the process stays alive.
  port.unref();
  // Node.js pipes the thread's warnings to this thread's standard error. Other runtimes may have no such stream.
  worker.stderr?.on('data', ignoreStderrErrorsBriefly);
  worker.on('error', (error: Error) => {
    failure ??= error;
  });
  worker.once('exit', (code) => {
    // Node.js does not order this event after the messages of other ports than its own.
    for (let last = receiveMessageOnPort(port); last !== undefined; last = receiveMessageOnPort(port))
      inbox.push(last.message);
    inbox.flush();
    port.close();
    if (!isTerminated) exited(failure ?? new Error(`it exited with code ${code}`));
  });
  return {
    post: (message, transfer) => port.postMessage(message, transfer),
    ref: () => worker.ref(),
    unref: () => worker.unref(),
    terminate: async () => {
      isTerminated = true;
      worker.ref();
      await worker.terminate();
    },
  };
}

/**
 * Returns a thread's NODE_OPTIONS. It leaves out the application's preloads and loaders, which
 * would start a second tracer or compiler, or the application itself.
 */
export function threadOptionsOf(nodeOptions: string, commandLine: readonly string[]): string {
  const words = [nodeOptions, ...commandLine].join(' ').replace(/(space[-_]size|result-order) +/g, '$1=');
  const inherited = words.split(/\s+/).filter((word) => inheritedOption.test(word));
  return [...(nodeOptions.match(pnpPreload) ?? []), ...inherited].join(' ');
}

function policyFor(program: ThreadProgram, memoryLimitBytes: number | undefined): WorkerOptions {
  const isInline = 'source' in program;
  const loadsPackages = !isInline || program.loadsPackages === true;
  return {
    eval: isInline,
    // The application cannot act on the warning about `vm.measureMemory`, which a member's thread calls.
    execArgv: ['--disable-warning=ExperimentalWarning'],
    env: { ...env, NODE_OPTIONS: loadsPackages ? threadOptionsOf(env['NODE_OPTIONS'] ?? '', execArgv) : '' },
    // An inline program keeps nothing between requests. The descriptors that it opens belong to its
    // parent, so its exit must not close them.
    resourceLimits: { maxYoungGenerationSizeMb: isInline ? 1 : memberYoungGenerationMb(memoryLimitBytes) },
    trackUnmanagedFds: !isInline,
  };
}
