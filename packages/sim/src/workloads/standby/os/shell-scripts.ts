/** Models of the guard's shell scripts: the dead man's switch and the holder of the watchdog. */
import type { Environment, OsProcess } from './host.ts';

/** Runs a command in a process that has just been created. */
export type Exec = (self: OsProcess, command: readonly string[]) => void;

/** A script's standard input. */
export interface Input {
  write(text: string): void;
  close(): void;
}

const scanIntervalMs = 50;
const retryMs = 1_000;

/** Executes the last complete record at the end of its input. */
export function deadManSwitch(self: OsProcess, recordEnd: string, exec: Exec): Input {
  const { host } = self;
  const env: Environment = { ...self.env };
  /** IDs of the undo commands that need no retry. */
  const done = new Set<string | undefined>();
  let hasFailed = false;
  let loop: readonly string[] = [];
  const run = ([line = '', ...rest]: readonly string[]): void => {
    const [name, ...words] = (line.match(/(?:'[^']*'|[^ '])+/g) ?? []).map((word) => word.replaceAll("'", ''));
    if (name === 'export') {
      const [variable, value] = words[0]!.split('=');
      env[variable!] = value;
      run(rest);
    } else if (name === 'end_sessions') {
      const left = [...host.processes.values()].filter(({ session }) => words.includes(String(session)));
      for (const one of left) one.signal('SIGKILL');
      if (left.length === 0) run(rest);
      else self.after(scanIntervalMs, () => run([line, ...rest]));
    } else if (name === 'await_reapers') {
      if (words.some((pid) => host.processes.has(Number(pid)))) self.after(scanIntervalMs, () => run([line, ...rest]));
      else run(rest);
    } else if (name === 'while') {
      loop = [line, ...rest];
      hasFailed = false;
      run(rest);
    } else if (name === 'attempt' && done.has(words[0])) run(rest);
    else if (name === 'attempt') {
      const [id, mustSucceed, ...command] = words;
      const child = host.createProcess({ env, session: self.session });
      child.onExit(([code]) => {
        if (code === 0 || mustSucceed === 'false') done.add(id);
        else hasFailed = true;
        self.after(1, () => run(rest));
      });
      exec(child, command);
    } else if (name === '$undo_failed' && words[0] === '&&') {
      if (hasFailed && host.processes.has(Number(words.at(-1)))) self.after(retryMs, () => run(loop));
      else run(rest.slice(1));
    } else if (name === '$undo_failed' && !hasFailed) {
      self.after(1, () => disarm(self, Number(words.at(-1)), () => run(rest)));
    } else self.exit([0, null]);
  };
  let last = '';
  ignoreSignals(self);
  return {
    write: (text) => {
      if (text.endsWith(`${recordEnd}\n`)) last = text;
    },
    close: () => self.after(1, () => run(last.split('\n').slice(0, -2))),
  };
}

/** Keeps the device open, and exits `tenths` / 10 s after its input ends. */
export function watchdogHolder(self: OsProcess, tenths: number): Input {
  const { watchdog } = self.host;
  watchdog.share(self.pid);
  self.onExit(() => watchdog.close(self.pid));
  ignoreSignals(self);
  return { write: () => {}, close: () => self.after(tenths * 100, () => self.exit([0, null])) };
}

/** Kills the holder, and then reopens the device to disarm it. The shell can be killed between the two. */
function disarm(self: OsProcess, holder: number, onEnd: () => void): void {
  const { host, pid } = self;
  if (!host.kill(holder, 'SIGKILL')) {
    onEnd();
    return;
  }
  self.after(scanIntervalMs, () => {
    if (!host.watchdog.isOpen) {
      host.watchdog.open(pid);
      host.watchdog.write('V');
      host.watchdog.close(pid);
    }
    onEnd();
  });
}

export function ignoreSignals({ handlers }: OsProcess): void {
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP']) handlers.set(signal, () => {});
}
