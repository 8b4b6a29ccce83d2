/** Shows the outcome of an action for a few seconds, and announces it to screen readers. */
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';

const shownMs = 8_000;
let show: (text: string) => void = () => {};

export function announce(text: string): void {
  show(text);
}

export function Notices(): VNode {
  // Each notice is a new object, so that a repeated text restarts the timer.
  const [notice, setNotice] = useState<{ readonly text: string }>();
  useEffect(() => {
    show = (text) => setNotice({ text });
  }, []);
  useEffect(() => {
    if (notice === undefined) return undefined;
    const timer = setTimeout(() => setNotice(undefined), shownMs);
    return () => clearTimeout(timer);
  }, [notice]);
  return (
    <div class="notices" role="status">
      {notice?.text && <p>{notice.text}</p>}
    </div>
  );
}
