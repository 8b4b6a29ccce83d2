/** Runs one of the runner's own commands to completion, and kills it after a timeout. */
import type { Clock } from '@quorate/base';
import { launchCommand } from '../guard/launch-command.ts';
import type { Argv, ChildEnd } from '../guard/protocol.ts';
import { RunningCommand } from '../guard/running-command.ts';

const limitMs = 30_000;

interface Dependencies {
  readonly clock: Pick<Clock, 'after'>;
  /** Additional environment variables. */
  readonly environment?: Readonly<Record<string, string>>;
}

export function runWithTimeout(command: Argv, { clock, environment = {} }: Dependencies): Promise<ChildEnd> {
  const env = { ...process.env, ...environment };
  return new Promise((resolve) => {
    const launch = (words: Argv, onEnd: (end: ChildEnd) => void) => launchCommand(words, onEnd, { environment: env });
    const running = new RunningCommand(command, { clock, launch }, (end) => {
      timer.cancel();
      resolve(end);
    });
    const timer = clock.after(limitMs, () => running.kill());
  });
}
