/** The signals that the guard's shells ignore, because a service manager may send any to all processes of a service. */
import { constants } from 'node:os';

/** The first two cannot be ignored, and a shell needs the others. */
const kept = ['SIGKILL', 'SIGSTOP', 'SIGCHLD', 'SIGCONT'];
const named = Object.entries(constants.signals).flatMap(([name, number]) => (kept.includes(name) ? [] : [number]));
/** SIGRTMIN to SIGRTMAX. */
const realTime = process.platform === 'linux' ? Array.from({ length: 31 }, (_, i) => 34 + i) : [];

/** The arguments of `trap`. They are numbers, because shells know different names. */
export const ignoredSignals: string = [...new Set(named), ...realTime].join(' ');
