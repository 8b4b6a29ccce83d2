/** Hooks shared by the views: cluster status, the login session and requests. */
import { useCallback, useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { isDenied } from '../api/gateway.ts';
import { onSession, type Session, session } from '../api/session.ts';
import { current, isPaused, type Live, onLive, onRefresh } from '../live/poll.ts';

export function useLive(): Live {
  return useSource(onLive, current);
}

export function useSession(): Session {
  return useSource(onSession, session);
}

function useSource<T>(listen: (listener: () => void) => () => void, read: () => T): T {
  const [value, setValue] = useState(read);
  useEffect(() => {
    // The value may have changed between rendering and subscribing.
    setValue(read());
    return listen(() => setValue(read()));
  }, []);
  return value;
}

/** The state of a request. If both `value` and `error` are set, a reload has failed and the value is stale. */
export interface RequestState<T> {
  readonly value: T | undefined;
  /** When `value` arrived. */
  readonly readAt: Date | undefined;
  /** The error of the latest attempt. */
  readonly error: Error | undefined;
  /** Sends the request again, with the `send` function of the next render. */
  readonly reload: () => void;
}

type Result<T> = Omit<RequestState<T>, 'reload'>;

const noResult: Result<never> = { value: undefined, readAt: undefined, error: undefined };
/** A request waits at least this many times its own duration, so that an expensive one cannot keep the member busy. */
const idleFactor = 3;

/**
 * Reads data and follows it: the request is sent again `everyMs` after each response, and after
 * each action of the page. A reload keeps the previous value, even if it fails, whereas a change of
 * `inputs` clears it.
 */
export function useLiveRequest<T>(
  send: (signal: AbortSignal) => Promise<T>,
  inputs: readonly unknown[],
  everyMs = 2_000,
): RequestState<T> {
  const timer = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);
  const request = useRequest(async (signal) => {
    const startMs = performance.now();
    signal.addEventListener('abort', () => clearTimeout(timer.current));
    try {
      return await send(signal);
    } finally {
      const delayMs = Math.max(everyMs, idleFactor * (performance.now() - startMs));
      if (!signal.aborted) timer.current = setTimeout(() => isPaused() || request.reload(), delayMs);
    }
  }, inputs);
  useEffect(() => onRefresh(request.reload), []);
  return request;
}

/** Sends a request once for each value of `inputs`. Data that can change needs {@link useLiveRequest}. */
export function useRequest<T>(send: (signal: AbortSignal) => Promise<T>, inputs: readonly unknown[]): RequestState<T> {
  const [round, setRound] = useState(0);
  const subject = useMemo(() => ({}), inputs);
  const [state, setState] = useState<{ readonly subject: object; readonly result: Result<T> }>();
  const result = state?.subject === subject ? state.result : noResult;
  useEffect(() => {
    const controller = new AbortController();
    const settle = (result: Result<T>): void => {
      if (!controller.signal.aborted) setState({ subject, result });
    };
    send(controller.signal).then(
      (value) => settle({ value, readAt: new Date(), error: undefined }),
      (reason: unknown) => {
        const error = reason instanceof Error ? reason : new Error(String(reason));
        settle({ ...(isDenied(error) ? noResult : result), error });
      },
    );
    return () => controller.abort();
  }, [subject, round]);
  const reload = useCallback(() => setRound((old) => old + 1), []);
  return { ...result, reload };
}
