/** Detects code in a simulated process that starts real I/O or a real timer. */
import { createHook } from 'node:async_hooks';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { syncBuiltinESMExports } from 'node:module';
import { Socket } from 'node:net';
import timerPromises from 'node:timers/promises';
import type { Scheduler } from '../scheduler.ts';
import { Patches, replacements } from './patches.ts';
import { type CurrentProcess, currentProcess } from './process-context.ts';
import { replaceTimers } from './virtual-globals.ts';

/** The types of asynchronous resources that complete in real time. */
const escapes: readonly (readonly [type: RegExp, what: string])[] = [
  [/^(?:FSREQ|FILEHANDLE|FSEVENT|STATWATCHER|DIRHANDLE)/, 'asynchronous file I/O or a dynamic import'],
  [/^(?:TCP|UDP|PIPECONNECT|PIPESERVER|HTTP2?CLIENT|GETADDRINFO|GETNAMEINFO|QUERYWRAP)/, 'network I/O'],
  [/^(?:PROCESSWRAP|WORKER)$/, 'a child process or a worker thread'],
  [/^(?:Timeout|Immediate)$/, 'a real timer, through a function that it got before the simulation'],
];

/** Resources that synchronous calls create too, so that they matter only if the run gets stuck. */
const suspects: typeof escapes = [
  [/^ZLIB$/, 'zlib'],
  [/^MESSAGEPORT$/, 'a MessageChannel'],
  [/^(?!HTTP)[A-Z0-9]+REQUEST$/, 'a crypto operation'],
];

/** The real fetch publishes each request when it starts, and with its socket just before it is sent. */
const fetchChannels = ['undici:request:create', 'undici:client:sendHeaders'];

/** The finished runs whose processes real work may still resume. */
const containedRuns = new WeakSet<object>();
let hasContainedRuns = false;

/** Code in a simulated process depends on real time. */
export class EscapeError extends Error {
  readonly #summary: string;

  constructor(name: string, what: string) {
    super(
      `${name} escaped virtual time: it started ${what}. Replace that with an in-memory fake, or move it out ` +
        'of simulate(). Use the given db instead of a new Client. Later tests that share a module or a connection ' +
        'pool with this process may hang.',
    );
    this.name = 'EscapeError';
    this.#summary = `${name} used ${what}`;
  }

  /** The process and the kind of work, such as `worker used zlib`. */
  get summary(): string {
    return this.#summary;
  }
}

/**
 * Fails the run on an escape until the returned function is called, and adds the first use of each
 * kind of work that may be asynchronous to `uses`. `owner` rules out the processes of earlier
 * simulations, whose real I/O may still be in progress.
 */
export function detectEscapes(scheduler: Scheduler, owner: object, uses: EscapeError[]): () => void {
  let escaped: EscapeError | undefined;
  const report = (name: string, what: string): EscapeError => {
    escaped = withCallerStack(() => new EscapeError(name, what));
    scheduler.fail(escaped);
    return escaped;
  };
  const suspected = new Set<string>();
  const hook = createHook({
    init: (_id, type) => {
      const current = type === 'PROMISE' ? undefined : currentProcess.getStore();
      if (current?.owner !== owner) return;
      const what = escapes.find(([pattern]) => pattern.test(type))?.[1];
      if (what !== undefined) report(current.name, what);
      const suspect = suspects.find(([pattern]) => pattern.test(type))?.[1];
      if (suspect === undefined || suspected.has(suspect)) return;
      suspected.add(suspect);
      uses.push(withCallerStack(() => new EscapeError(current.name, suspect)));
    },
  }).enable();
  // A spy may call the real fetch, whose pooled connection would create no new resource.
  const onRequest = (message: unknown): void => {
    const current = currentProcess.getStore();
    if (current?.owner !== owner) return;
    const error = report(current.name, 'network I/O with fetch');
    (message as { readonly socket?: Socket }).socket?.destroy(error);
  };
  for (const channel of fetchChannels) subscribe(channel, onRequest);
  const patches = new Patches((current) => current.owner === owner && !isContained(current));
  // Reporting a connection is not enough, because its request would still reach a real server.
  const { connect } = Socket.prototype;
  patches.set(Socket.prototype, 'connect', function (this: Socket, ...args: Parameters<Socket['connect']>) {
    const result = connect.apply(this, args);
    if (escaped !== undefined && currentProcess.getStore()?.owner === owner) this.destroy(escaped);
    return result;
  });
  const { fetch } = globalThis;
  // Without a wrapper, `spyOn` would reuse the mock, and share its calls and behavior between seeds.
  if (isFetchMocked()) patches.set(globalThis, 'fetch', (...args: Parameters<typeof fetch>) => fetch(...args));
  else patches.replace(globalThis, { fetch: ({ name }) => Promise.reject(report(name, 'network I/O with fetch')) });
  return () => {
    for (const channel of fetchChannels) unsubscribe(channel, onRequest);
    hook.disable();
    patches.restore();
  };
}

/**
 * Stops the processes of a finished run at their next timer, `fetch` or connection, in case real
 * work resumes them. That can happen at any time, so the guards stay installed. They pass all
 * other callers through, and report no errors, which the test runner would see as uncaught.
 */
export function containEscapes(owner: object): void {
  containedRuns.add(owner);
  const patches = new Patches(isContained);
  // Restoring a mock may have removed the guards of an earlier escape.
  if (!isFetchMocked() && !replacements.has(globalThis.fetch))
    patches.replace(globalThis, { fetch: () => new Promise(() => {}) });
  if (![globalThis, timerPromises].every(({ setTimeout }) => replacements.has(setTimeout))) replaceTimers(patches);
  syncBuiltinESMExports();
  if (hasContainedRuns) return;
  hasContainedRuns = true;
  const { connect } = Socket.prototype;
  patches.set(Socket.prototype, 'connect', function (this: Socket, ...args: Parameters<Socket['connect']>) {
    // A socket that is connecting buffers its writes.
    return isContained() ? Object.assign(this, { connecting: true }) : connect.apply(this, args);
  });
  subscribe('undici:client:sendHeaders', (message) => {
    if (isContained()) (message as { readonly socket: Socket }).socket.destroy();
  });
}

/** Stops tracking the current process, which slows down every promise, unless {@link containEscapes} needs it. */
export function stopTrackingProcesses(): void {
  if (!hasContainedRuns) currentProcess.disable();
}

/** Creates an error in a hook, where the caller's frames come after many of Node.js itself. */
export function withCallerStack<Created extends Error>(create: () => Created): Created {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 50;
  const error = create();
  Error.stackTraceLimit = stackTraceLimit;
  error.stack = error.stack!.replace(/\n +at (?:.* \()?node:.*/g, '');
  return error;
}

/**
 * The source of the built-in fetch names its internal module. Restoring a mock that was installed
 * during a simulation brings back the replacement of that simulation.
 */
function isFetchMocked(): boolean {
  return !String(globalThis.fetch).includes('internal/deps/undici') && !replacements.has(globalThis.fetch);
}

function isContained(current: CurrentProcess | undefined = currentProcess.getStore()): boolean {
  return current !== undefined && containedRuns.has(current.owner);
}
