/** Runs the change that a form submits, and reports its outcome. */
import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type Failure, failureOf } from '../api/outcome.ts';
import { failedWithoutLogin, session, untilUserLeaves } from '../api/session.ts';
import { marked } from '../text/visible.ts';
import { announce } from './notices.tsx';

export interface Attempts {
  /** The failure of the latest attempt. */
  readonly failure: Failure | undefined;
  readonly clearFailure: () => void;
  /** Runs `change`, which resolves with a success message, and then calls `onSuccess`. Never rejects. */
  readonly attempt: (change: () => Promise<string>, onSuccess: () => void) => Promise<void>;
}

/**
 * Reports each outcome only to the user who made the attempt. If the form has closed, a failure
 * appears as a notice that starts with `title`.
 */
export function useAttempts(title: string, label: string): Attempts {
  const [failure, setFailure] = useState<Failure>();
  const isOpen = useRef(true);
  useLayoutEffect(
    () => () => {
      isOpen.current = false;
    },
    [],
  );
  const report = (error: unknown): void => {
    const next = failureOf(error, { label, previous: failure });
    const text = marked(`${title}. ${next.text}`);
    if (session().isLoginRequired) failedWithoutLogin(text);
    if (isOpen.current) setFailure(next);
    else announce(text);
  };
  const attempt: Attempts['attempt'] = async (change, onSuccess) => {
    const userLeft = untilUserLeaves();
    try {
      const message = await change();
      if (userLeft.aborted) return;
      announce(marked(message));
      onSuccess();
    } catch (error) {
      if (!userLeft.aborted) report(error);
    }
  };
  return { failure, clearFailure: () => setFailure(undefined), attempt };
}

export function FailureAlert({ failure }: { readonly failure: Failure | undefined }): VNode {
  return (
    <div role="alert">
      {failure !== undefined && <p class={failure.isRejected ? 'failure' : 'finding warning'}>{failure.text}</p>}
    </div>
  );
}
