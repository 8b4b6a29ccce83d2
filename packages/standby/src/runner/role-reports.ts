/** Reports role changes to the log, the service manager, the hook command and Prometheus. */

import { type Clock, type LogFields, silentLogger } from '@quorate/base';
import { logLine } from '../guard/log-line.ts';
import type { OperatingSystem } from '../guard/operating-system.ts';
import { endText } from '../guard/text.ts';
import type { StandbyChange } from '../member-options.ts';
import type { RunnerEnvironment, RunnerOptions } from './options.ts';
import { runWithTimeout } from './run-with-timeout.ts';
import type { RunnerMetrics } from './runner-metrics.ts';

interface RoleHookOptions {
  /** A shell command; empty to disable the hook. */
  readonly command: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly clock: Pick<Clock, 'after'>;
  readonly os: OperatingSystem;
  readonly log: (text: string) => void;
}

type ServiceState = 'READY=1' | 'STOPPING=1';

export class RoleReports {
  metrics: RunnerMetrics | undefined;
  readonly #name: string;
  readonly #hook: RoleHook;
  readonly #notify: ReturnType<typeof serviceNotifier>;
  readonly log: (text: string) => void;

  constructor({ group, member, onChange }: RunnerOptions, { clock, os, env, write }: RunnerEnvironment) {
    const identity = { STANDBY_GROUP: group, STANDBY_MEMBER: member.name };
    this.#name = member.name;
    this.log = (text) => write(logLine(text, { ...env, ...identity }, clock.wallMs()));
    this.#hook = new RoleHook({ command: onChange, environment: identity, clock, os, log: this.log });
    this.#notify = serviceNotifier(env, this.log);
  }

  changed(change: StandbyChange): void {
    const { role, slot, token, reason } = change;
    const which = role === 'active' ? ` (token ${token}${slot === 0 ? '' : `, slot ${slot}`})` : '';
    this.log(`${this.#name} is ${role}${which}: ${reason}`);
    if (role !== 'stopped') this.#notify('READY=1');
    this.metrics?.changed(change);
    this.#hook.changed(change);
  }

  /** Reports that the runner received a signal to exit. */
  stopping(signal: string): void {
    this.log(`received ${signal}, stopping`);
    this.#notify('STOPPING=1');
  }

  /** Resolves once the hook command has run for every change. */
  finish(): Promise<void> {
    return this.#hook.finish();
  }
}

/** Runs the `--on-change` command for each role change, one at a time. */
class RoleHook {
  readonly #options: RoleHookOptions;
  #last: Promise<void> = Promise.resolve();

  constructor(options: RoleHookOptions) {
    this.#options = options;
  }

  changed({ role, reason, slot, token }: StandbyChange): void {
    if (this.#options.command === '') return;
    const environment = {
      ...this.#options.environment,
      STANDBY_ROLE: role,
      STANDBY_REASON: reason,
      ...(slot === undefined ? {} : { STANDBY_SLOT: String(slot) }),
      ...(token === undefined ? {} : { STANDBY_TOKEN: String(token) }),
    };
    this.#last = this.#last.then(() => this.#run(environment));
  }

  /** Resolves once the command has run for every change. */
  finish(): Promise<void> {
    return this.#last;
  }

  async #run(environment: Readonly<Record<string, string>>): Promise<void> {
    const { command, clock, os, log } = this.#options;
    const end = await runWithTimeout(['/bin/sh', '-c', command], { clock, os, environment });
    if (end.at !== 'exit' || end.code !== 0) log(`the --on-change command ${endText(end)}`);
  }
}

/**
 * Notifies the service manager, if there is one, when a runner has joined its group and when it stops.
 * Reports each state once.
 */
function serviceNotifier(
  environment: Readonly<Record<string, string | undefined>>,
  log: (text: string) => void,
): (state: ServiceState) => void {
  const reported = new Set<ServiceState>();
  const warn = (message: string, { address, error }: LogFields = {}): void =>
    log(`${message} (${String(address)}): ${String(error)}`);
  return (state) => {
    if ((environment['NOTIFY_SOCKET'] ?? '') === '' || reported.has(state)) return;
    reported.add(state);
    void import('@quorate/runtime').then(({ notifyServiceManager }) =>
      notifyServiceManager(state, environment, { ...silentLogger, warn }),
    );
  };
}
