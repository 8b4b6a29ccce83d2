/**
 * The `OperatingSystem` of a simulated Node.js process. Spawning Node.js starts the production
 * guard in a process of its own, connected by an IPC channel.
 */
import type { ChildProcess, SpawnOptions } from 'node:child_process';
import { EventEmitter } from 'node:events';
import type { Clock } from '@quorate/base';
import { type FromGuard, Guard, type OperatingSystem, type ToGuard } from '@quorate/standby/runner';
import { Pipe } from '../../../apps/pipe.ts';
import { logUniform } from '../../../cluster/random.ts';
import { fileSystemOf } from './file-system.ts';
import type { OsProcess } from './host.ts';
import { reaper } from './reaper.ts';
import { deadManSwitch, type Exec, watchdogHolder } from './shell-scripts.ts';

/** Runs the commands of a runner and its descendants, and observes them. */
export interface Service {
  readonly exec: Exec;
  spawned(child: OsProcess, isGuard: boolean): void;
  sentToGuard(guard: OsProcess, message: ToGuard): void;
  sentByGuard(guard: OsProcess, message: FromGuard): void;
}

/** Maximum time that Node.js takes to start. */
const startupMsMax = 200;
const execPath = '/usr/bin/node';
const reaperProgram = 'reaper.js';
const idlePollMs = 100;

export class NodeRuntime {
  readonly os: OperatingSystem;
  readonly #self: OsProcess;
  readonly #service: Service;
  readonly #process: EventEmitter & { connected: boolean };
  /** Number of timers and child processes that keep the event loop alive. */
  #handleCount = 0;

  constructor(self: OsProcess, service: Service) {
    this.#self = self;
    this.#service = service;
    const { pid, env, host } = self;
    const kill = (target: number, signal: string): void => {
      if (!host.kill(target, signal)) throw new Error('kill ESRCH');
    };
    const stderr = Object.assign(new EventEmitter(), { write: () => true });
    this.#process = Object.assign(new EventEmitter(), {
      pid,
      platform: 'linux',
      env,
      execPath,
      kill,
      stderr,
      connected: false,
    });
    this.#process.on('newListener', (name: string) => {
      if (name.startsWith('SIG')) self.handlers.set(name, () => this.#process.emit(name));
    });
    this.os = {
      clock: this.#clock(),
      process: this.#process as unknown as OperatingSystem['process'],
      fs: fileSystemOf(self),
      nodeFlags: [],
      spawn: (file, args, options) => this.#spawn(file, args, options) as ChildProcess,
    };
  }

  #clock(): Clock {
    const { clock } = this.#self;
    const after: Clock['after'] = (delayMs, run) => {
      const release = this.#hold();
      const timer = clock.after(Math.max(1, Math.ceil(delayMs)), () => {
        release();
        run();
      });
      return {
        cancel: () => {
          release();
          timer.cancel();
        },
      };
    };
    return { ...clock, after };
  }

  /** Keeps the event loop alive until the returned function is called. */
  #hold(): () => void {
    let isHeld = true;
    this.#handleCount++;
    return () => {
      if (isHeld) this.#handleCount--;
      isHeld = false;
    };
  }

  /** The shell scripts are told apart by their descriptors. */
  #spawn(file: string, args: readonly string[], { env, stdio }: SpawnOptions): EventEmitter {
    const self = this.#self;
    const child = self.host.createProcess({ env: { ...(env ?? self.env) } });
    const unref = this.#hold();
    const kill = (signal: string): void => child.signal(signal);
    const handle = Object.assign(new EventEmitter(), { pid: child.pid, kill, unref });
    child.onExit((exit) =>
      self.after(0.5, () => {
        unref();
        child.onReaped?.(exit);
        handle.emit('exit', ...exit);
      }),
    );
    if (args[0] === reaperProgram) return reaper(child, self, handle, this.#service.exec);
    this.#service.spawned(child, file === execPath);
    if (file === execPath) return this.#startGuard(child, handle);
    const words = args.slice(3);
    if (stdio?.[3] === 'pipe') {
      const gate = Object.assign(new EventEmitter(), { end: () => this.#service.exec(child, words) });
      return Object.assign(handle, { stdio: [null, null, null, gate] });
    }
    const input =
      stdio?.[3] === undefined
        ? deadManSwitch(child, words[0]!, this.#service.exec)
        : watchdogHolder(child, Number(words[0]));
    self.onExit(input.close);
    return Object.assign(handle, { stdin: Object.assign(new EventEmitter(), { write: input.write }) });
  }

  #startGuard(child: OsProcess, handle: EventEmitter): EventEmitter {
    const guard = new NodeRuntime(child, this.#service);
    const parentEnd = Object.assign(handle, { connected: true });
    const childEnd = Object.assign(guard.#process, { connected: true });
    const toGuard = channel(this.#self, child, childEnd);
    const toRunner = channel(child, this.#self, parentEnd);
    const send = (message: ToGuard): void => {
      this.#service.sentToGuard(child, message);
      toGuard(message);
    };
    const reply = (message: FromGuard): void => {
      this.#service.sentByGuard(child, message);
      toRunner(message);
    };
    Object.assign(childEnd, { send: reply });
    child.after(logUniform(child.host.random, 20, startupMsMax), () => {
      new Guard(guard.os, reaperProgram).start();
      if (childEnd.connected) childEnd.once('disconnect', () => guard.#exitWhenIdle());
      else guard.#exitWhenIdle();
    });
    return Object.assign(parentEnd, { send });
  }

  #exitWhenIdle(): void {
    this.#self.after(idlePollMs, () => {
      if (this.#handleCount === 0) this.#self.exit([0, null]);
      else this.#exitWhenIdle();
    });
  }
}

/** Creates one direction of an IPC channel. It closes after the last message of a dead sender. */
function channel(
  from: OsProcess,
  to: OsProcess,
  end: EventEmitter & { connected: boolean },
): (message: object) => void {
  const { scheduler, random } = from.host;
  const pipe = new Pipe({ scheduler, isCut: () => false, delayMs: () => 0.1 + random.below(20) / 10 }, to.sim);
  from.onExit(() =>
    pipe.send(() => {
      end.connected = false;
      end.emit('disconnect');
    }),
  );
  return (message) => {
    const text = JSON.stringify(message);
    pipe.send(() => end.emit('message', JSON.parse(text)));
  };
}
