/** Log messages for guard events. */
import type { ChildEnd, FromGuard, StopReason } from './protocol.ts';

/** Returns undefined for events that are not logged. */
export function guardText(message: FromGuard): string | undefined {
  switch (message.kind) {
    case 'ready':
    case 'heard':
    case 'reaping':
    case 'launched':
    case 'gone':
    case 'armed':
    case 'unblocked':
      return undefined;
    case 'started':
      return `${message.step} started (process ${message.pid})`;
    case 'waiting':
      return message.isMonitored === true
        ? `${message.step} is not healthy yet: the next step is waiting for its monitor`
        : `${message.step} is still running and blocks the next step; end the command of a long-running step with &`;
    case 'restarting':
      return `restarting ${message.step}: ${reasonText(message.reason)} (restarts left: ${message.left})`;
    case 'running':
      return undefined;
    case 'stopping':
      return `stopping the program: ${reasonText(message.reason)}`;
    case 'killed':
      return `${message.step} did not stop in time and was killed`;
    case 'unkillable':
      return `cannot kill a process of ${message.step}, which may belong to another user or hang in I/O: stop it manually`;
    case 'undone':
      return `undo of ${message.step} ${endText(message.end)}`;
    case 'blocked':
      return `${message.detail}: keeping the role until it succeeds`;
    case 'stopped':
      return message.reason.why === 'blocked' ? reasonText(message.reason) : 'the program has stopped';
  }
}

export function reasonText(reason: StopReason): string {
  switch (reason.why) {
    case 'order':
      return 'stop requested';
    case 'lease':
      return 'the lease was not renewed in time';
    case 'orphan':
      return 'the runner died';
    case 'ended':
      return `${reason.step} ${endText(reason.end)}`;
    case 'unhealthy':
      return `${reason.step === undefined ? 'the health command' : `the monitor of ${reason.step}`} ${reason.detail}`;
    case 'guard':
      return 'the guard was killed';
    case 'blocked':
      return `${reason.detail}, and is no longer retried: undo the step manually`;
  }
}

export function endText(end: ChildEnd): string {
  if (end.at === 'exit') return end.code === 0 ? 'exited' : `exited with code ${end.code}`;
  return end.at === 'signal' ? `was terminated by ${end.signal}` : `could not be started: ${startProblem(end.reason)}`;
}

function startProblem(reason: string): string {
  const problems: Readonly<Record<string, string>> = {
    ENOENT: 'no such program',
    EACCES: 'permission denied',
    E2BIG: 'its arguments are too long',
  };
  return problems[reason] ?? reason;
}
