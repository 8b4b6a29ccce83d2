/** Controls the child process that sends puts at a fixed rate. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { PacedCommand, PacedReport, PacedTask } from './paced.ts';

export class PacedPuts {
  readonly #child: ChildProcess;

  constructor(endpoint: string, perSecond: number) {
    // Each key is written once per second.
    const task: PacedTask = { endpoint, perSecond, valueBytes: 256, keyCount: perSecond };
    const program = fileURLToPath(new URL('paced.js', import.meta.url));
    const stdio = ['ignore', 'inherit', 'inherit', 'ipc'] as const;
    this.#child = spawn(process.execPath, [program, JSON.stringify(task)], { stdio: [...stdio] });
  }

  send(command: PacedCommand): void {
    this.#child.send(command);
  }

  async report(): Promise<PacedReport> {
    this.send('report');
    return (await once(this.#child, 'message'))[0] as PacedReport;
  }

  async end(): Promise<void> {
    const exited = once(this.#child, 'exit');
    this.#child.disconnect();
    await exited;
  }
}
