/** Detects code in a simulated process that starts real I/O or a real timer. */
import { createHook } from 'node:async_hooks';
import { type CurrentProcess, currentProcess } from './process-context.ts';
import { Patches } from './virtual-globals.ts';

/** The types of asynchronous resources that complete in real time. */
const escapes: readonly (readonly [type: RegExp, what: string])[] = [
  [/^(?:FSREQ|FILEHANDLE|FSEVENT|STATWATCHER|DIRHANDLE)/, 'asynchronous file I/O or a dynamic import'],
  [/^(?:TCP|UDP|PIPECONNECT|PIPESERVER|HTTP2?CLIENT|GETADDRINFO|GETNAMEINFO|QUERYWRAP)/, 'network I/O'],
  [/^(?:PROCESSWRAP|WORKER)$/, 'a child process or a worker thread'],
  [/^(?:Timeout|Immediate)$/, 'a real timer, through a function that it got before the simulation'],
];

/** Code in a simulated process depends on real time. */
export class EscapeError extends Error {
  constructor(name: string, what: string) {
    super(
      `${name} escaped virtual time: it started ${what}. Replace that with an in-memory fake, or move it out ` +
        'of simulate(). Use the given db instead of a new Client.',
    );
    this.name = 'EscapeError';
  }
}

/**
 * Reports escapes to `onEscape` until the returned function is called. `isOwn` rules out the
 * processes of earlier simulations, whose real I/O may still be in progress.
 */
export function detectEscapes(
  isOwn: (current: CurrentProcess) => boolean,
  onEscape: (error: EscapeError) => void,
): () => void {
  const report = (name: string, what: string): EscapeError => {
    // The caller's frames come after many of Node.js itself.
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 50;
    const error = new EscapeError(name, what);
    Error.stackTraceLimit = stackTraceLimit;
    error.stack = error.stack!.replace(/\n +at (?:.* \()?node:.*/g, '');
    onEscape(error);
    return error;
  };
  const hook = createHook({
    init: (_id, type) => {
      const current = type === 'PROMISE' ? undefined : currentProcess.getStore();
      const what = current && escapes.find(([pattern]) => pattern.test(type))?.[1];
      if (what !== undefined && isOwn(current!)) report(current!.name, what);
    },
  }).enable();
  // A pooled connection would create no new resource.
  const patches = new Patches();
  patches.replace(globalThis, { fetch: ({ name }) => Promise.reject(report(name, 'network I/O with fetch')) });
  return () => {
    hook.disable();
    patches.restore();
  };
}
