/** Converts the flags of `standby run` into a plan for the guard. */
import type { FlagValues } from '@quorate/base';
import {
  type Argv,
  addressStep,
  allInterfaces,
  type HealthCheck,
  type Plan,
  type Step,
  watchdogTimeout,
} from '@quorate/standby/runner';
import { Exit, ExitError } from '../exit.ts';
import { booleanFlag, durationFlag, numberFlag, repeatedFlag, stringFlag } from '../flags.ts';
import { type ByteString, fromText, toText } from '../text/bytes.ts';
import { parseDurationMs } from '../text/duration.ts';

export const planFlags = {
  virtualIp: repeatedFlag({
    argument: 'address',
    help: "virtual IP to hold while active, such as 10.0.0.100 or '10.0.0.100/24 dev eth0'",
  }),
  step: repeatedFlag({
    argument: 'name=command',
    help: 'shell command to run before the program; repeatable, runs in order',
  }),
  undo: repeatedFlag({
    argument: 'name=command',
    help: 'shell command to run after the named step has stopped; retried until it succeeds',
  }),
  monitor: repeatedFlag({
    argument: 'name=command',
    help: 'health check for the named step; the next step waits for its first success',
  }),
  monitorOptions: repeatedFlag({
    argument: 'name=options',
    help: "options of one monitor, such as db='interval=10s timeout=2s attempts=2 start=5m'; defaults to the --health-* flags",
  }),
  restarts: repeatedFlag({
    argument: 'name=number',
    help: 'local restarts of a failed step allowed in ten minutes before failover',
  }),
  health: stringFlag({ argument: 'command', help: 'shell command that fails if the program is unhealthy' }),
  healthInterval: durationFlag({ value: 5_000, help: 'interval between health checks' }),
  healthTimeout: durationFlag({ value: 5_000, help: 'timeout of a health check' }),
  healthAttempts: numberFlag({
    argument: 'number',
    value: 3,
    help: 'consecutive failed health checks that cause a failover',
  }),
  startTimeout: durationFlag({
    value: 60_000,
    help: 'startup grace period in which failed health checks do not count',
  }),
  watchdog: stringFlag({
    argument: 'device',
    help: 'watchdog device, such as /dev/watchdog, that resets this host if the program cannot be stopped in time',
  }),
  watchdogTimeout: durationFlag({
    value: 0,
    help: 'timeout of the watchdog device, if the kernel does not report it',
  }),
  stopTimeout: durationFlag({ value: 10_000, help: 'time between SIGTERM and SIGKILL, for each step' }),
  withholdLogin: booleanFlag({
    help: "remove kvctl's user, password and token from the program's environment; steps and hooks keep them",
  }),
};

/** Step name of the program after `--`. */
const programName = 'program';

type PlanValues = FlagValues<typeof planFlags>;

/** Throws ExitError if the flags are invalid or inconsistent. */
export function planOf(
  flags: PlanValues,
  program: readonly ByteString[],
  interfaces: Parameters<typeof addressStep>[1] = flags.virtualIp.length === 0 ? {} : allInterfaces(),
): Plan {
  const undo = new Map(flags.undo.map((text) => namedText('undo', text)));
  const addresses = flags.virtualIp.map((text) => addressOf(text, interfaces));
  const steps = [...addresses, ...flags.step.map((text) => stepOf(namedText('step', text), undo))];
  const [first, ...args] = program.map(toText);
  if (first !== undefined) {
    steps.push({ name: programName, command: [first, ...args], stays: true, lacksLogin: flags.withholdLogin });
  } else if (flags.withholdLogin) throw badArgs('--withhold-login needs a program after --');
  if (steps.length === addresses.length) throw badArgs('nothing to run: specify a program after --, or a --step');
  for (const [i, { name }] of steps.entries()) {
    if (steps.findIndex((step) => step.name === name) !== i) throw badArgs(`two steps have the name ${name}`);
  }
  for (const name of undo.keys()) {
    if (!steps.some((step) => step.name === name && step.undo !== undefined))
      throw badArgs(`--undo ${name}=…: no --step has this name`);
  }
  const health = flags.health === '' ? {} : { health: healthOf(flags, toText(flags.health)) };
  const stopTimeoutMs = positive('stop-timeout', flags.stopTimeout);
  return { steps: withMonitors(steps, flags), stopTimeoutMs, ...health, ...watchdogOf(flags) };
}

/** Adds monitors and restart limits to the steps. Throws ExitError. */
function withMonitors(steps: readonly Step[], flags: PlanValues): Step[] {
  const monitors = new Map(flags.monitor.map((text) => namedText('monitor', text, "db='pg_isready'")));
  const options = new Map(flags.monitorOptions.map((text) => namedText('monitor-options', text, "db='interval=10s'")));
  const restarts = new Map(flags.restarts.map((text) => namedText('restarts', text, 'db=3')));
  for (const [flag, given] of Object.entries({ monitor: monitors, restarts })) {
    for (const name of given.keys()) {
      if (!steps.some((step) => step.name === name)) throw badArgs(`--${flag} ${name}=…: no step has this name`);
    }
  }
  for (const name of options.keys())
    if (!monitors.has(name)) throw badArgs(`--monitor-options ${name}=…: no --monitor has this name`);
  return steps.map((step) => {
    const command = monitors.get(step.name);
    const count = restarts.get(step.name);
    return {
      ...step,
      ...(command === undefined ? {} : { monitor: monitorOf(flags, command, options.get(step.name) ?? '') }),
      ...(count === undefined ? {} : { restarts: wholeNumber(`--restarts ${step.name}`, count) }),
    };
  });
}

const monitorFields = {
  interval: 'intervalMs',
  timeout: 'timeoutMs',
  attempts: 'attempts',
  start: 'startMs',
} as const satisfies Record<string, keyof HealthCheck>;

/**
 * Builds a health check from the `--health-*` flags and overrides such as `interval=10s
 * attempts=2`.
 */
function monitorOf(flags: PlanValues, command: string, options: string): HealthCheck {
  const own = options.split(/\s+/).filter((word) => word !== '');
  const changes = own.map((word): [string, number] => {
    const [, name = '', value = ''] = /^(\w+)=(.+)$/.exec(word) ?? [];
    if (!Object.hasOwn(monitorFields, name))
      throw badArgs(`--monitor-options: expected ${Object.keys(monitorFields).join(', ')} with a value, not ${word}`);
    const what = `--monitor-options ${name}`;
    const field = monitorFields[name as keyof typeof monitorFields];
    return [field, name === 'attempts' ? wholeNumber(what, value, 1) : duration(what, value, name === 'start' ? 0 : 1)];
  });
  return { ...healthOf(flags, command), ...Object.fromEntries(changes) };
}

function duration(what: string, text: string, min: number): number {
  let ms: number;
  try {
    ms = parseDurationMs(fromText(text));
  } catch {
    throw badArgs(`${what} must be a duration such as 10s, not ${text}`);
  }
  if (ms < min) throw badArgs(`${what} must be greater than 0`);
  return ms;
}

function wholeNumber(what: string, text: string, min = 0): number {
  const value = /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN;
  if (value >= min) return value;
  throw badArgs(`${what} must be a whole number of at least ${min}, not ${text}`);
}

function watchdogOf({ watchdog, watchdogTimeout: givenMs }: PlanValues): Pick<Plan, 'watchdog'> {
  const device = toText(watchdog);
  if (device === '') {
    if (givenMs !== 0) throw badArgs('--watchdog-timeout needs --watchdog');
    return {};
  }
  try {
    return { watchdog: { device, timeoutMs: watchdogTimeout(device, givenMs) } };
  } catch (error) {
    throw badArgs(`--watchdog: ${(error as Error).message}`);
  }
}

function addressOf(text: ByteString, interfaces: Parameters<typeof addressStep>[1]): Step {
  try {
    return addressStep(toText(text), interfaces);
  } catch (error) {
    throw badArgs(`--virtual-ip ${(error as Error).message}`);
  }
}

function stepOf([name, command]: NamedText, undo: ReadonlyMap<string, string>): Step {
  const undone = undo.get(name);
  // As in a shell, a trailing & keeps the command running while the next one starts.
  const stays = /[^&]&\s*$/.test(command);
  return {
    name,
    command: shell(stays ? command.replace(/\s*&\s*$/, '') : command),
    stays,
    ...(undone === undefined ? {} : { undo: shell(undone) }),
  };
}

function healthOf(flags: PlanValues, command: string): HealthCheck {
  return {
    command: shell(command),
    intervalMs: positive('health-interval', flags.healthInterval),
    timeoutMs: positive('health-timeout', flags.healthTimeout),
    attempts: positive('health-attempts', flags.healthAttempts),
    startMs: flags.startTimeout,
  };
}

type NamedText = readonly [name: string, text: string];

/** Parses a `name=value` flag that refers to a step. */
function namedText(flag: string, text: ByteString, example = "disk='mount /data'"): NamedText {
  const [, name, rest] = /^([\w.-]+)=(.*\S.*)$/s.exec(toText(text)) ?? [];
  if (name !== undefined && rest !== undefined) return [name, rest];
  const kind = flag === 'step' || flag === 'undo' || flag === 'monitor' ? 'name=command' : 'name=value';
  throw new ExitError(Exit.badArgs, `--${flag} ${text}: expected ${kind}, such as ${example}`);
}

function shell(command: string): Argv {
  return ['/bin/sh', '-c', command];
}

function positive(flag: string, value: number): number {
  if (value <= 0) throw badArgs(`--${flag} must be greater than 0`);
  return value;
}

function badArgs(message: string): ExitError {
  return new ExitError(Exit.badArgs, fromText(message));
}
