/** Shows the outcome of an action for a few seconds, and announces it to screen readers. */
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';

const shownMs = 8_000;
let show: (text: string) => void = () => {};

export function announce(text: string): void {
  show(text);
}

export function Notices(): VNode {
  const [text, setText] = useState('');
  useEffect(() => {
    show = setText;
  }, []);
  useEffect(() => {
    if (text === '') return undefined;
    const timer = setTimeout(() => setText(''), shownMs);
    return () => clearTimeout(timer);
  }, [text]);
  return (
    <div class="notices" role="status">
      {text !== '' && <p>{text}</p>}
    </div>
  );
}
