/** Runs one of the runner's own commands to completion, and kills it after a timeout. */
import type { Clock } from '@quorate/base';
import { launchCommand } from '../guard/launch-command.ts';
import type { ChildEnd, Words } from '../guard/protocol.ts';
import { RunningCommand } from '../guard/running-command.ts';

const limitMs = 30_000;

interface Surroundings {
  readonly clock: Pick<Clock, 'after'>;
  /** Additional environment variables. */
  readonly environment?: Readonly<Record<string, string>>;
}

export function runBriefly(command: Words, { clock, environment = {} }: Surroundings): Promise<ChildEnd> {
  const env = { ...process.env, ...environment };
  return new Promise((resolve) => {
    const launch = (words: Words, onEnd: (end: ChildEnd) => void) => launchCommand(words, onEnd, { environment: env });
    const running = new RunningCommand(command, { clock, launch }, (end) => {
      timer.cancel();
      resolve(end);
    });
    const timer = clock.after(limitMs, () => running.kill());
  });
}
