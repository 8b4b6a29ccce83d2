/** Applications write to an embedded store, while this process fills and frees the volume of one of them. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Random } from '@quorate/base';
import { runKvctl } from '../cli/kvctl.ts';
import { waitFor } from '../launcher.ts';
import { freePorts } from '../ports.ts';
import { quickDirectory } from '../quick-directory.ts';
import { SmallVolume, type VolumeType } from '../storage/small-volume.ts';

/** The role of the member whose volume is filled. */
export type Role = 'standalone' | 'leader' | 'follower';

/** A period in which an application certainly held the lock, by the host's monotonic clock. */
interface Hold {
  readonly fromMs: number;
  readonly untilMs: number;
  /** The wall-clock time at which it asked for the lock. */
  readonly requestedMs: number;
}

interface Report {
  readonly held?: Hold;
  readonly acknowledged?: string;
  readonly startedMs?: number;
  readonly isLeader?: boolean;
  readonly rejected?: string;
  readonly logged?: string;
  readonly intactKeys?: readonly string[];
}

const program = fileURLToPath(new URL('full-disk-worker.mjs', import.meta.url));
/** Makes segment rotations, releases and snapshots for a lagging member frequent. */
const tuning = { walSegmentBytes: 64 * 1024, snapshotCount: 200, snapshotCatchUpEntries: 30 };
/** Each restart of an application uses the next of these. */
const variants = [{}, { thread: true }, { shared: true }, { shared: true, thread: true }];
const progressLimitMs = 60_000;
/** Only fills this long wait for the lock, which can take its whole TTL. */
const longFillMs = 1_200;

export class FullDiskScenario {
  readonly #volume: SmallVolume;
  readonly #role: Role;
  readonly #random: Random;
  /** Holds the data directories of the other members. */
  readonly #directory = mkdtempSync(join(quickDirectory(), 'quorate-full-disk-'));
  readonly #victim: Application;
  readonly #others: readonly Application[];

  private constructor(volume: SmallVolume, role: Role, random: Random, peerPorts: readonly number[]) {
    this.#volume = volume;
    this.#role = role;
    this.#random = random;
    const members = Object.fromEntries(peerPorts.map((port, i) => [`m${i + 1}`, `http://127.0.0.1:${port}`]));
    const options = role === 'standalone' ? { tuning } : { tuning, cluster: { members } };
    this.#victim = new Application('m1', join(volume.path, 'data'), 100, options);
    this.#others = Object.keys(members)
      .slice(1)
      .map((name) => new Application(name, join(this.#directory, name), 300, options));
  }

  static async create(type: VolumeType, role: Role, random: Random): Promise<FullDiskScenario> {
    const peerPorts = role === 'standalone' ? [] : await freePorts(3);
    return new FullDiskScenario(await SmallVolume.mount(type), role, random, peerPorts);
  }

  /** How often the application on the volume has logged each message, and got each error code. */
  get events(): ReadonlyMap<string, number> {
    return this.#victim.events;
  }

  get acknowledgedCount(): number {
    return this.#all.reduce((sum, { acknowledged }) => sum + acknowledged.length, 0);
  }

  get holdCount(): number {
    return this.#all.reduce((sum, { holds }) => sum + holds.length, 0);
  }

  /** Describes each time that the lock had two holders. */
  get overlaps(): string[] {
    const holds = this.#all.flatMap(({ name, holds }) => holds.map((hold) => ({ ...hold, name })));
    holds.sort((a, b) => a.fromMs - b.fromMs);
    return holds.flatMap(({ name, fromMs }, i) => {
      const previous = holds[i - 1];
      return previous !== undefined && fromMs < previous.untilMs ? [`${previous.name} and ${name} at ${fromMs}`] : [];
    });
  }

  async start(): Promise<void> {
    for (const application of this.#all) application.start();
    await this.#progress('after startup', this.#all);
  }

  /**
   * Fills the volume at a random moment, keeps it full for `fullMs` and until both other members have
   * accepted another write, and frees it. During a long fill, both must also acquire the lock. Resolves
   * once all members accept writes again.
   */
  async fillAndFree(fullMs: number, kills: 'whileFull' | 'afterward' | undefined): Promise<void> {
    await this.#assignRole();
    await sleep(this.#random.below(400));
    const endMs = Date.now() + fullMs;
    do {
      await this.#volume.fill();
      await sleep(Math.min(250, fullMs));
    } while (Date.now() < endMs);
    await this.#progress('while the volume is full', this.#others);
    if (fullMs >= longFillMs) await this.#lockProgress();
    if (kills === 'whileFull') await this.#victim.kill();
    await this.#volume.free();
    if (kills === 'afterward') await sleep(this.#random.below(600)).then(() => this.#victim.kill());
    if (kills !== undefined) await this.#restart([this.#victim]);
    await this.#progress('after space has returned', this.#all);
  }

  /** Kills and restarts all members, and returns the acknowledged keys that any of them lacks. */
  async lostKeys(): Promise<string[]> {
    await Promise.all(this.#all.map((application) => application.kill()));
    await this.#restart(this.#all);
    await this.#progress('after the last restart', this.#all);
    const acknowledged = this.#all.flatMap((application) => application.acknowledged);
    const lost = await Promise.all(
      this.#all.map(async (application) => {
        const intact = new Set(await application.list());
        return acknowledged.filter((key) => !intact.has(key)).map((key) => `${key} on ${application.name}`);
      }),
    );
    return lost.flat();
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#all.map((application) => application.kill()));
    await this.#volume.unmount();
    rmSync(this.#directory, { recursive: true });
  }

  get #all(): Application[] {
    return [this.#victim, ...this.#others];
  }

  /** Verifies the data directories of killed applications, as they are on disk, and starts them again. */
  async #restart(applications: readonly Application[]): Promise<void> {
    await this.#volume.dropCache();
    for (const { dataDir } of applications) {
      const { code, stdout, stderr } = await runKvctl(['verify', '--data-dir', dataDir]);
      if (code !== 0) throw new Error(`kvctl verify: ${stdout}${stderr}`);
    }
    for (const application of applications) application.start();
  }

  /** Transfers leadership if necessary, because a stalled leader hands it over. */
  async #assignRole(): Promise<void> {
    if (this.#role === 'standalone') return;
    const leads = this.#role === 'leader';
    await this.#waitFor(`m1 is a ${this.#role}`, async () => {
      if (this.#victim.isLeader === leads) return true;
      this.#all.find(({ isLeader }) => isLeader)?.transferTo(leads ? 'm1' : 'm2');
      await this.#progress('during a leadership transfer', [this.#victim]);
      return false;
    });
  }

  /** Resolves when each of `writers` has completed a put that it started after this call. */
  async #progress(when: string, writers: readonly Application[]): Promise<void> {
    const sinceMs = Date.now();
    await this.#waitFor(`writes ${when}`, async () => writers.every(({ lastStartedMs }) => lastStartedMs > sinceMs));
  }

  /** Resolves when each healthy member has held the lock, having asked for it after this call. */
  async #lockProgress(): Promise<void> {
    const sinceMs = Date.now();
    await this.#waitFor('the lock while the volume is full', async () =>
      this.#others.every(({ holds }) => holds.some(({ requestedMs }) => requestedMs > sinceMs)),
    );
  }

  /** Rejects with the output of all applications if one of them exits, or `isDone` stays false. */
  async #waitFor(what: string, isDone: () => Promise<boolean>): Promise<void> {
    await waitFor(what, progressLimitMs, async () => {
      for (const application of this.#all) application.assertRunning();
      return (await isDone()) || undefined;
    }).catch((cause: unknown) => {
      throw new Error([cause, ...this.#all.map((application) => application.describe())].join('\n'));
    });
  }
}

/** The successive processes that use one data directory. */
class Application {
  readonly name: string;
  readonly dataDir: string;
  readonly acknowledged: string[] = [];
  readonly holds: Hold[] = [];
  readonly events = new Map<string, number>();
  /** The start time of the latest acknowledged put. */
  lastStartedMs = 0;
  /** Whether the member led at that put. */
  isLeader = false;
  readonly #intervalMs: number;
  readonly #options: object;
  #child: ChildProcess | undefined;
  #closed: Promise<unknown> | undefined;
  #starts = 0;
  #output = '';
  #intactKeys: readonly string[] | undefined;

  constructor(name: string, dataDir: string, intervalMs: number, options: object) {
    this.name = name;
    this.dataDir = dataDir;
    this.#intervalMs = intervalMs;
    this.#options = { ...options, name, dataDir };
  }

  start(): void {
    const options = { ...this.#options, ...variants[this.#starts++ % variants.length] };
    const args = [`${this.name}/${this.#starts}`, `${this.#intervalMs}`, JSON.stringify(options)];
    this.#record(`starting with ${args[2]}\n`);
    this.#child = fork(program, args, { execArgv: [], stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
    this.#closed = once(this.#child, 'close');
    this.#child.stderr!.on('data', (text: Buffer) => this.#record(String(text)));
    this.#child.on('message', (report: Report) => this.#receive(report));
  }

  async kill(): Promise<void> {
    this.assertRunning();
    this.#child!.kill('SIGKILL');
    await this.#closed;
  }

  assertRunning(): void {
    const how = this.#child!.exitCode ?? this.#child!.signalCode;
    if (how !== null) throw new Error(`${this.name} has exited with ${how}: ${this.#output}`);
  }

  transferTo(name: string): void {
    this.#child!.send({ transferTo: name });
  }

  /** Stops writing, and returns the keys that have the right value. */
  list(): Promise<readonly string[]> {
    this.#child!.send({ lists: true });
    return waitFor(`the keys of ${this.name}`, progressLimitMs, async () => {
      this.assertRunning();
      return this.#intactKeys;
    });
  }

  describe(): string {
    return `${this.name} last wrote ${Date.now() - this.lastStartedMs} ms ago, after ${JSON.stringify([...this.events])}:\n${this.#output}`;
  }

  #receive(report: Report): void {
    const event = report.rejected ?? report.logged;
    if (event !== undefined) this.events.set(event, (this.events.get(event) ?? 0) + 1);
    if (report.logged !== undefined) this.#record(`${JSON.stringify(report)}\n`);
    if (report.held !== undefined) this.holds.push(report.held);
    this.#intactKeys ??= report.intactKeys;
    if (report.acknowledged === undefined) return;
    this.acknowledged.push(report.acknowledged);
    this.lastStartedMs = Math.max(this.lastStartedMs, report.startedMs!);
    this.isLeader = report.isLeader!;
  }

  #record(text: string): void {
    this.#output = (this.#output + text).slice(-3_000);
  }
}
