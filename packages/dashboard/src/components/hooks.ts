/** Hooks shared by the views: cluster status, the login session, requests and polling. */
import { useCallback, useEffect, useRef, useState } from 'preact/hooks';
import { onSession, type Session, session } from '../api/session.ts';
import { current, type Live, onLive } from '../live/poll.ts';

export function useLive(): Live {
  return useSource(onLive, current);
}

export function useSession(): Session {
  const [value, setValue] = useState(session);
  useEffect(() => onSession(() => setValue(session())), []);
  return value;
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

/** The state of an asynchronous request. */
export interface RequestState<T> {
  readonly value: T | undefined;
  readonly error: Error | undefined;
  readonly isBusy: boolean;
  readonly reload: () => void;
}

/**
 * Sends a request on mount and whenever one of `inputs` changes. A reload keeps the previous result
 * until the next one arrives, whereas a change of inputs clears it.
 */
export function useRequest<T>(send: (signal: AbortSignal) => Promise<T>, inputs: readonly unknown[]): RequestState<T> {
  const [round, setRound] = useState(0);
  const [state, setState] = useState<Omit<RequestState<T>, 'reload'>>({
    value: undefined,
    error: undefined,
    isBusy: true,
  });
  const lastInputs = useRef<readonly unknown[]>([]);
  useEffect(() => {
    const controller = new AbortController();
    const isSame = inputs.every((input, i) => input === lastInputs.current[i]);
    lastInputs.current = inputs;
    setState((old) => ({ value: isSame ? old.value : undefined, error: undefined, isBusy: true }));
    send(controller.signal).then(
      (value) => {
        if (!controller.signal.aborted) setState({ value, error: undefined, isBusy: false });
      },
      (reason: unknown) => {
        const error = reason instanceof Error ? reason : new Error(String(reason));
        if (!controller.signal.aborted) setState({ value: undefined, error, isBusy: false });
      },
    );
    return () => controller.abort();
  }, [...inputs, round]);
  const reload = useCallback(() => setRound((old) => old + 1), []);
  return { ...state, reload };
}

/** Calls `tick` periodically while the component is mounted and the page is visible. */
export function useInterval(everyMs: number, tick: () => void): void {
  const latest = useRef(tick);
  latest.current = tick;
  useEffect(() => {
    const timer = setInterval(() => {
      if (!document.hidden) latest.current();
    }, everyMs);
    return () => clearInterval(timer);
  }, [everyMs]);
}

/** Reloads a request periodically, skipping a turn while the previous one is still in flight. */
export function usePolling<T>(everyMs: number, { isBusy, reload }: RequestState<T>): void {
  useInterval(everyMs, () => {
    if (!isBusy) reload();
  });
}
