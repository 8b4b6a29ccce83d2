/**
 * Networked hosts that each run every group of a test, with a cluster on their switch. The programs
 * record where they start.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { env } from 'node:process';
import { NetworkHosts } from '../network/network-hosts.ts';
import { kvctlProgram, waitFor } from '../servers/kvd-process.ts';
import { SiteStore } from './site-store.ts';
import { WatchdogPipe } from './watchdog-pipe.ts';

/** Holds a file lock while it runs, which reveals a second instance. */
const begin = `exec 9>>"$PLACE/$STANDBY_GROUP.lock"
flock --nonblock 9 && alone=true || alone=false
read -r _ _ _ guard _ </proc/$PPID/stat
echo "{\\"group\\":\\"$STANDBY_GROUP\\",\\"host\\":\\"$STANDBY_MEMBER\\",\\"pid\\":$$,\\"guard\\":$guard,\\"alone\\":$alone}" >>"$PLACE/starts"
`;
/** The second program ignores SIGTERM, and the third has a child that does. */
const programs = [
  `${begin}exec sleep 1000000`,
  `${begin}trap '' TERM; exec sleep 1000000`,
  `${begin}(trap '' TERM; exec sleep 1000000) & exec sleep 1000000`,
];

export interface Start {
  readonly group: string;
  readonly host: string;
  readonly pid: number;
  readonly guard: number;
  readonly alone: boolean;
}

/** The relevant fields of `kvctl standby status`. */
interface Overview {
  readonly level: string;
  readonly groups: readonly {
    readonly group: string;
    readonly active: readonly (string | null)[];
    readonly standby: readonly string[];
  }[];
}

export interface SiteOptions {
  readonly hosts: readonly string[];
  /** Each group gets a virtual IP, numbered from 101. */
  readonly groups: readonly string[];
  /** The command that starts a cluster member. */
  readonly server: readonly string[];
  /** Watchdog timeout; undefined for no watchdog. */
  readonly watchdogMs: number | undefined;
  /** Maximum time that an address may be on two hosts. */
  readonly doubleMaxMs: number;
  /** Checks the placement of the groups. */
  readonly isRight: (active: ReadonlyMap<string, string>) => boolean;
}

export class StandbySite {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'quorate-site-'));
  readonly hosts: NetworkHosts;
  readonly store: SiteStore;
  /** Hosts that are paused or have just resumed. */
  readonly frozen: Set<string> = new Set();
  /** Addresses that were on two hosts for too long. */
  readonly doubles: string[] = [];
  resetCount = 0;
  readonly #options: SiteOptions;
  readonly #runners = new Map<string, number>();
  /** Keyed by host and group. A real host has only one device. */
  readonly #watchdogs = new Map<string, WatchdogPipe>();
  #log = '';
  #sampler: NodeJS.Timeout | undefined;

  constructor(options: SiteOptions) {
    const { hosts, groups, server, watchdogMs } = options;
    this.#options = options;
    this.hosts = new NetworkHosts(hosts);
    this.store = new SiteStore(this.hosts, server, this.directory);
    mkdirSync(join(this.directory, 'ill'));
    writeFileSync(join(this.directory, 'starts'), '');
    if (watchdogMs === undefined) return;
    for (const place of hosts.flatMap((host) => groups.map((group) => `${host}/${group}`))) {
      const path = join(this.directory, `watchdog-${place.replace('/', '-')}`);
      const reset = (): void => this.#reset(place.split('/')[0]!);
      this.#watchdogs.set(place, new WatchdogPipe(path, watchdogMs, reset));
    }
  }

  async start(): Promise<void> {
    await this.store.start();
    const since = new Map<string, number>();
    this.#sampler = setInterval(() => this.#sample(since), 200);
  }

  /** Runs `kvctl standby`, and returns its output or undefined if it fails. */
  async kvctl(...words: string[]): Promise<string | undefined> {
    const flags = ['--endpoints', this.store.endpoints.join(), '--command-timeout', '90s', '-w', 'json'];
    const child = this.hosts.spawn('switch', [process.execPath, kvctlProgram, ...flags, 'standby', ...words]);
    let output = '';
    child.stdout!.setEncoding('utf8').on('data', (text: string) => {
      output += text;
    });
    const code = await new Promise((resolve) => child.once('close', resolve));
    return code === 0 || words[0] === 'status' ? output : undefined;
  }

  run(host: string, group: string): void {
    const { groups, watchdogMs } = this.#options;
    const flags = ['--virtual-ip', this.#addressOf(group), '--stop-timeout', '500ms'];
    flags.push('--endpoints', this.store.endpoints.join());
    const health = `test ! -e ${this.hangFile(host, group)} || sleep 1000`;
    flags.push('--health', health, '--health-interval', '2s', '--health-timeout', '4s', '--health-attempts', '2');
    const watchdog = this.#watchdogs.get(`${host}/${group}`);
    if (watchdog !== undefined) flags.push('--watchdog', watchdog.path, '--watchdog-timeout', `${watchdogMs}ms`);
    const program = programs[groups.indexOf(group) % programs.length]!;
    const line = [kvctlProgram, 'standby', 'run', group, ...flags, '--', '/bin/sh', '-c', program];
    const child = this.hosts.spawn(host, [process.execPath, ...line], { env: { ...env, PLACE: this.directory } });
    const log = (bytes: Buffer): void => {
      this.#log += `${host} ${String(bytes)}`;
    };
    for (const stream of [child.stdout!, child.stderr!]) stream.on('data', log);
    this.#runners.set(`${host}/${group}`, child.pid!);
    // Restarts the runner, as a service manager would.
    child.once('exit', () => {
      if (this.#sampler !== undefined) setTimeout(() => this.#sampler !== undefined && this.run(host, group), 500);
    });
  }

  /** Returns the path of a file whose existence makes the group's health check hang on the host. */
  hangFile(host: string, group: string): string {
    return join(this.directory, 'ill', `${host}-${group}`);
  }

  /** Waits until every group has all its members and is active on exactly one suitable host. */
  async settled(): Promise<ReadonlyMap<string, string>> {
    const { hosts, groups, isRight } = this.#options;
    let text: string | undefined;
    return waitFor('everything is back', 180_000, async () => {
      text = await this.kvctl('status');
      if (text === undefined || !text.startsWith('{')) return undefined;
      const overview = JSON.parse(text) as Overview;
      const active = new Map(overview.groups.map(({ group, active: [host] }) => [group, host ?? '']));
      const isWhole = overview.groups.length === groups.length && overview.level === 'ok';
      const hasAll = overview.groups.every(({ standby }) => standby.length === hosts.length - 1);
      const runs = groups.every(
        (group) => this.last(group)?.host === active.get(group) && isAlive(this.last(group)!.pid),
      );
      return isWhole && hasAll && runs && isRight(active) ? active : undefined;
    }).catch((error: unknown) => {
      throw new Error(`${String(error)}; the status is ${text}`);
    });
  }

  get starts(): Start[] {
    const lines = readFileSync(join(this.directory, 'starts'), 'utf8').split('\n').slice(0, -1);
    return lines.map((line) => JSON.parse(line) as Start);
  }

  last(group: string): Start | undefined {
    return this.starts.findLast((start) => start.group === group);
  }

  runner(host: string, group: string): number {
    return this.#runners.get(`${host}/${group}`)!;
  }

  log(): string {
    return this.#log.slice(-8_000);
  }

  async close(): Promise<void> {
    clearInterval(this.#sampler);
    this.#sampler = undefined;
    for (const watchdog of this.#watchdogs.values()) watchdog.close();
    await this.store.close();
    this.hosts.close();
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 10 });
  }

  #addressOf(group: string): string {
    return `10.0.0.${101 + this.#options.groups.indexOf(group)}`;
  }

  #reset(host: string): void {
    this.resetCount++;
    this.#log += `${host} is reset\n`;
    for (const group of this.#options.groups) this.#watchdogs.get(`${host}/${group}`)!.reboot();
    this.hosts.reset(host);
  }

  #sample(since: Map<string, number>): void {
    const { hosts, groups, doubleMaxMs } = this.#options;
    const awake = hosts.filter((host) => !this.frozen.has(host));
    const owned = new Map(awake.map((host) => [host, this.hosts.addresses(host)]));
    for (const address of groups.map((group) => this.#addressOf(group))) {
      const having = awake.filter((host) => owned.get(host)!.has(address));
      if (having.length < 2) since.delete(address);
      else if (!since.has(address)) since.set(address, performance.now());
      else if (performance.now() - since.get(address)! > doubleMaxMs) this.doubles.push(`${address}: ${having.join()}`);
    }
  }
}

function isAlive(pid: number): boolean {
  return send(pid, 0);
}

/** Returns false if the process does not exist. */
export function send(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal);
  } catch {
    return false;
  }
}
