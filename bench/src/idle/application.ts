/** The application of the `idle` benchmark. It makes one put, and then waits until it is killed. */
import type { Setup } from './main.ts';

const [setup, dataDir] = process.argv.slice(2) as [Setup, string];

// The listener also keeps a process without a member alive, with no timer.
process.once('disconnect', () => process.exit(1));
if (setup !== 'node') {
  const { open } = await import('quorate');
  const db = await open({ dataDir, thread: setup === 'thread' });
  await db.text.put('key', 'value');
}
process.send!('idle');
