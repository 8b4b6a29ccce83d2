/**
 * A model of the reaper process. It starts its command without delay, so that the checks see a step
 * start when the guard decides to start it.
 */
import type { EventEmitter } from 'node:events';
import type { FromReaper, ToReaper } from '@quorate/standby/runner';
import type { OsProcess } from './host.ts';
import { type Exec, ignoreSignals } from './shell-scripts.ts';

/** Connects `self` to `handle`, the guard's child process object. */
export function reaper(self: OsProcess, guard: OsProcess, handle: EventEmitter, exec: Exec): EventEmitter {
  const { host } = self;
  const report = (message: FromReaper): void => guard.after(0.5, () => handle.emit('message', message));
  const run = (message: ToReaper): void => {
    if (message.kind !== 'run' || !self.alive) return;
    const main = host.createProcess({ env: { ...message.task.environment }, parent: self.pid });
    handle.emit('message', { kind: 'started', pid: main.pid, session: main.pid });
    exec(main, message.task.command);
    const children = host.childrenOf(self.pid);
    const isFinished = (): boolean => children.every(({ alive }) => !alive);
    main.onExit(([code, signal]) =>
      guard.after(0.5, () => {
        main.onReaped?.([code, signal]);
        const end = signal === null ? ({ at: 'exit', code: code! } as const) : ({ at: 'signal', signal } as const);
        handle.emit('message', { kind: 'ended', end, isFinished: false });
      }),
    );
    for (const child of children) {
      child.onExit(() => {
        if (!isFinished()) return;
        self.after(0.1, () => {
          report({ kind: 'finished' });
          self.exit([0, null]);
        });
      });
    }
  };
  ignoreSignals(self);
  self.onExit(() => guard.after(1, () => handle.emit('disconnect')));
  guard.onExit(() =>
    self.after(1, () => {
      const children = host.childrenOf(self.pid);
      for (const child of children) child.signal('SIGKILL');
      if (children.length === 0) self.exit([0, null]);
    }),
  );
  return Object.assign(handle, { connected: true, send: run }).on('newListener', (name, listener) => {
    if (name === 'message') listener({ kind: 'ready' });
  });
}
