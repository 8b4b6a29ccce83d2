/** Keeps and shows the failure of a form that changes something. */
import type { ComponentChildren, VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type Failure, failureOf } from '../api/outcome.ts';
import { marked } from '../text/visible.ts';
import { announce } from './notices.tsx';

/**
 * Returns the latest failure, and a function that reports an error. If the form has closed by then,
 * the failure appears as a notice that starts with `title`.
 */
export function useFailure(title: string, label: string): readonly [Failure | undefined, (error: unknown) => void] {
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
    if (isOpen.current) setFailure(next);
    else announce(marked(`${title}. ${next.text}`));
  };
  return [failure, report];
}

interface AlertProps {
  readonly failure: Failure | undefined;
  readonly children?: ComponentChildren;
}

export function FailureAlert({ failure, children }: AlertProps): VNode {
  return (
    <div role="alert">
      {failure !== undefined && (
        <p class={failure.isRejected ? 'failure' : 'finding warning'}>
          {failure.text} {children}
        </p>
      )}
    </div>
  );
}
