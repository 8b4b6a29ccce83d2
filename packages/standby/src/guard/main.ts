/**
 * The guard process sits between a runner and its program. It stops the program before the lease
 * can expire, even if the runner is dead, frozen or busy. To start quickly, it imports only
 * Node.js, the clock and this directory.
 */
import { hostClock } from '@quorate/base/node';
import { DeadManSwitch } from './dead-man-switch.ts';
import { launchCommand } from './launch-command.ts';
import { logLine } from './log-line.ts';
import type { Argv, FromGuard, LeaseLimits, Plan, ToGuard } from './protocol.ts';
import type { Launch } from './running-command.ts';
import { Supervisor } from './supervisor.ts';
import { guardText } from './text.ts';
import { Watchdog } from './watchdog.ts';

/** Environment variables that hold kvctl's credentials. */
const loginVariables = ['USER', 'PASSWORD', 'AUTH_JWT_TOKEN'].flatMap((name) => [`KVCTL_${name}`, `ETCDCTL_${name}`]);

const lastResort = new DeadManSwitch();
let supervisor: Supervisor | undefined;
/** Set while the program runs, if the plan has a watchdog. */
let watchdog: Watchdog | undefined;
/** True if the runner is dead or has stopped renewing the lease. The guard then writes the log. */
let isRunnerLost = false;
/** Whether to stay alive for the next run. Runners of version 0.4.0 start a new guard each time. */
let isReusable = false;
/** Commands that run without the login. */
let withoutLogin: ReadonlySet<Argv> = new Set();

process.on('message', (message: ToGuard) => {
  if (message.kind === 'run') {
    isRunnerLost = false;
    isReusable = message.environment !== undefined;
    Object.assign(process.env, message.environment);
    lastResort.environment = message.environment ?? {};
    withoutLogin = new Set(message.plan.steps.filter((step) => step.lacksLogin).map(({ command }) => command));
    begin(message.plan, message.limits);
  } else if (message.kind === 'renewed') {
    watchdog?.renewed(message.limits);
    supervisor?.renewed(message.limits);
  } else if (message.kind === 'stop') supervisor?.stop({ why: message.why });
  else supervisor?.kill({ why: 'order' });
});
// The runner has died, so the lease will expire.
process.on('disconnect', () => supervisor?.stop({ why: 'orphan' }));
// A service manager may signal every process of a service at the same time.
process.on('SIGTERM', () => supervisor?.stop({ why: 'order' }));
process.on('SIGINT', () => {});
process.on('SIGHUP', () => {});
// The reader of stderr may have exited with the runner.
process.stderr.on('error', () => {});
report({ kind: 'ready', ...(lastResort.session === undefined ? {} : { lastResort: lastResort.session }) });

function begin(plan: Plan, limits: LeaseLimits): void {
  try {
    if (plan.watchdog !== undefined) watchdog = new Watchdog(plan.watchdog, limits, hostClock);
  } catch (error) {
    const end = { at: 'start', reason: (error as Error).message } as const;
    report({ kind: 'stopped', reason: { why: 'ended', step: 'the watchdog', end } });
    return;
  }
  const disarm = watchdog === undefined ? [] : [watchdog.disarmCommand];
  const setPendingUndos = (undos: readonly Argv[]): void => lastResort.setPendingUndos([...undos, ...disarm]);
  setPendingUndos([]);
  if (watchdog !== undefined) report({ kind: 'armed', holder: watchdog.holderPid });
  supervisor = new Supervisor(plan, limits, { clock: hostClock, launch, report, setPendingUndos });
}

function report(message: FromGuard): void {
  if (message.kind === 'stopped') {
    const disarmed = watchdog?.disarm();
    watchdog = undefined;
    lastResort.setPendingUndos([]);
    // The next run can open the device only after it is closed.
    if (disarmed !== undefined) return void disarmed.then(() => report(message));
  }
  if (message.kind === 'stopping') isRunnerLost = message.reason.why === 'lease' || message.reason.why === 'orphan';
  const text = guardText(message);
  if (isRunnerLost && text !== undefined) process.stderr.write(logLine(text, process.env, Date.now()));
  // Send errors are ignored, because they only mean that the channel is closing.
  if (process.connected) process.send?.({ ...message, isLogged: isRunnerLost }, undefined, undefined, () => {});
  // Only the IPC channel still keeps this process alive.
  if (message.kind === 'stopped' && !isReusable && process.connected) process.disconnect();
}

/** Registers each session with the runner and the dead man's switch before its command runs. */
function launch(...[command, onEnd]: Parameters<Launch>): ReturnType<Launch> {
  const register = (session: number): void => {
    lastResort.add(session);
    report({ kind: 'launched', session });
  };
  const environment = withoutLogin.has(command)
    ? { ...process.env, ...Object.fromEntries(loginVariables.map((name) => [name, undefined])) }
    : process.env;
  const launched = launchCommand(command, onEnd, { register, environment });
  const { pid } = launched;
  if (pid === undefined) return launched;
  const isAlive = (): boolean => {
    const is = launched.isAlive();
    if (is) return true;
    lastResort.remove(pid);
    report({ kind: 'gone', session: pid });
    return false;
  };
  return { ...launched, isAlive };
}
