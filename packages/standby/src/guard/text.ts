/** Log messages for guard events. */
import type { ChildEnd, FromGuard, StopReason } from './protocol.ts';

/** Returns undefined for events that are not logged. */
export function guardText(message: FromGuard): string | undefined {
  switch (message.kind) {
    case 'ready':
    case 'heard':
    case 'launched':
    case 'gone':
    case 'armed':
      return undefined;
    case 'started':
      return `${message.step} started (process ${message.pid})`;
    case 'waiting':
      return message.isMonitored === true
        ? `${message.step} is not well yet: the next step waits for its monitor`
        : `${message.step} must end before the next step begins; the command of a step that stays ends in &`;
    case 'restarting':
      return `starting ${message.step} again: ${reasonText(message.reason)} (${message.left} more restarts here)`;
    case 'running':
      return undefined;
    case 'stopping':
      return `stopping the program: ${reasonText(message.reason)}`;
    case 'killed':
      return `${message.step} did not stop in time and was killed`;
    case 'undone':
      return `undo of ${message.step} ${endText(message.end)}`;
    case 'stopped':
      return 'the program is stopped';
  }
}

export function reasonText(reason: StopReason): string {
  switch (reason.why) {
    case 'order':
      return 'as asked';
    case 'lease':
      return 'the lease was not renewed in time';
    case 'orphan':
      return 'the runner is gone';
    case 'ended':
      return `${reason.step} ${endText(reason.end)}`;
    case 'unhealthy':
      return `${reason.step === undefined ? 'the health command' : `the monitor of ${reason.step}`} ${reason.detail}`;
    case 'guard':
      return 'the guard was killed';
  }
}

export function endText(end: ChildEnd): string {
  if (end.at === 'exit') return end.code === 0 ? 'ended' : `ended with code ${end.code}`;
  return end.at === 'signal' ? `was ended by ${end.signal}` : `could not be started: ${startProblem(end.reason)}`;
}

function startProblem(reason: string): string {
  const problems: Readonly<Record<string, string>> = {
    ENOENT: 'there is no such program',
    EACCES: 'permission denied',
    E2BIG: 'its arguments are too long',
  };
  return problems[reason] ?? reason;
}
