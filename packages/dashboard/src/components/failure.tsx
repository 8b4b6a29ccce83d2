/** Keeps and shows the failure of a form that changes something. */
import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type Failure, failureOf } from '../api/outcome.ts';
import { failedWithoutLogin, session } from '../api/session.ts';
import { marked } from '../text/visible.ts';
import { announce } from './notices.tsx';

/**
 * Returns the latest failure, and functions that report an error and clear it. If the form has closed,
 * a reported failure appears as a notice that starts with `title`.
 */
export function useFailure(
  title: string,
  label: string,
): readonly [Failure | undefined, (error: unknown) => void, () => void] {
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
  return [failure, report, () => setFailure(undefined)];
}

export function FailureAlert({ failure }: { readonly failure: Failure | undefined }): VNode {
  return (
    <div role="alert">
      {failure !== undefined && <p class={failure.isRejected ? 'failure' : 'finding warning'}>{failure.text}</p>}
    </div>
  );
}
