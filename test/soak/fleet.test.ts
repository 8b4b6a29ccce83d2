/**
 * Runs 12 processes on three to six hosts, all with the same `open()`, and without an operator. The
 * fleet scales down and up, every host is replaced once with an empty disk, and a random process is
 * killed every 5 s. No call may fail in a surviving process, and the history must be linearizable.
 */

import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { SeededRandom } from '@quorate/base';
import { scaled } from '@quorate/base/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { freshSeed } from '../support/fresh-seed.ts';
import { NetworkHosts, needsNetworkHosts } from '../support/network/network-hosts.ts';
import { tally } from '../support/tally.ts';
import { runPorcupine } from '../support/workloads/porcupine.ts';

const durationMs = 1_000 * scaled(1_200);
const seed = freshSeed();
const program = fileURLToPath(new URL('../support/fleet/fleet-worker.mjs', import.meta.url));
const hostNames = ['h1', 'h2', 'h3', 'h4', 'h5', 'h6'];
const processCount = 12;
const voters = 3;
const killIntervalMs = 5_000;
const stepLimitMs = 180_000;

interface Call {
  readonly client: number;
  readonly callUs: number;
  readonly returnUs?: number;
}

/** A line of a process's output. */
interface Report {
  readonly call?: Call;
  readonly done?: string;
  readonly count?: number;
  readonly tookUs?: number;
  readonly isVoter?: boolean;
}

interface Worker {
  readonly host: string;
  readonly child: ChildProcess;
  readonly closed: Promise<unknown>;
  /** The commands that it has completed. */
  readonly done: Set<string>;
  count: number;
  isVoter: boolean;
  isKilled: boolean;
}

class Fleet {
  /** The hosts that are in service. */
  readonly hosts = new Set(hostNames);
  readonly workers = new Set<Worker>();
  /** The register calls. One that a kill interrupted has no return time. */
  readonly history = new Map<string, Call>();
  readonly counts = { kills: 0, increments: 0, 'hosts that left': 0, 'disks replaced': 0, 'longest call (ms)': 0 };
  readonly failures: string[] = [];
  readonly #network = new NetworkHosts(hostNames);
  readonly #directory = mkdtempSync(join(tmpdir(), 'quorate-fleet-'));
  readonly #random = new SeededRandom(seed);
  #spawnCount = 0;

  constructor() {
    writeFileSync(join(this.#directory, 'secret'), 'a'.repeat(32));
    const killer = setInterval(() => this.#killRandom(), killIntervalMs);
    onTestFinished(async () => {
      clearInterval(killer);
      await Promise.all([...this.workers].map((worker) => this.#kill(worker)));
      this.#network.close();
      rmSync(this.#directory, { recursive: true });
    });
    this.#fill();
  }

  /** Resolves when the condition holds. Rejects as soon as a process has failed. */
  async waitFor(what: string, isDone: () => boolean): Promise<void> {
    const check = (): void => expect(this.failures.length > 0 || isDone(), `waiting for ${what}`).toBe(true);
    await vi.waitFor(check, { timeout: stepLimitMs, interval: 100 });
    expect(this.failures).toEqual([]);
  }

  /** Waits as a rolling deployment does: until every host serves, and every seat is filled. */
  async ready(): Promise<void> {
    const counts = new Map([...this.workers].map((worker) => [worker, worker.count]));
    const current = (): Worker[] => [...this.workers].filter((worker) => worker.count > (counts.get(worker) ?? 0) + 1);
    const hostCount = (workers: Worker[]): number => new Set(workers.map(({ host }) => host)).size;
    const hasData = (host: string): boolean => existsSync(join(this.#dataDir(host), 'db'));
    await this.waitFor('every host to serve', () => hostCount(current()) === this.hosts.size);
    await this.waitFor(
      `exactly ${voters} voters, and no data elsewhere`,
      () =>
        hostCount(current().filter(({ isVoter }) => isVoter)) === voters &&
        [...this.hosts].filter(hasData).length === voters,
    );
  }

  async scaleTo(size: number): Promise<void> {
    while (this.hosts.size !== size) {
      if (this.hosts.size > size) await this.#leave(this.#pick([...this.hosts]));
      else this.hosts.add(this.#pick(hostNames.filter((host) => !this.hosts.has(host))));
      this.#fill();
      await this.ready();
    }
  }

  /** Kills all processes of a host, and restarts them with an empty disk. */
  async replace(host: string): Promise<void> {
    await this.#destroy(host);
    this.hosts.add(host);
    this.counts['disks replaced']++;
    this.#fill();
    await this.ready();
  }

  /** Lets every process finish its call and close its handle. */
  async close(): Promise<void> {
    this.hosts.clear();
    for (const { child } of this.workers) child.stdin!.write('stop\n');
    await this.waitFor('all calls to end', () => [...this.workers].every(({ done }) => done.has('stop')));
    for (const { child } of this.workers) child.stdin!.end();
    await this.waitFor('all processes to exit', () => this.workers.size === 0);
  }

  async #leave(host: string): Promise<void> {
    const asked = new Set<Worker>();
    // If the process is killed during the request, its replacement is asked next.
    await this.waitFor(`${host} to leave`, () => {
      for (const worker of this.#workersOn(host).filter((one) => !asked.has(one))) {
        asked.add(worker);
        worker.child.stdin!.write('leave\n');
      }
      return this.#workersOn(host).every(({ done }) => done.has('leave'));
    });
    await this.#destroy(host);
    this.counts['hosts that left']++;
  }

  async #destroy(host: string): Promise<void> {
    this.hosts.delete(host);
    await Promise.all(this.#workersOn(host).map((worker) => this.#kill(worker)));
    rmSync(this.#dataDir(host), { recursive: true });
  }

  #killRandom(): void {
    const workers = [...this.workers].filter(({ host, isKilled }) => this.hosts.has(host) && !isKilled);
    if (workers.length === 0) return;
    this.counts.kills++;
    const victim = this.#pick(workers);
    void this.#kill(victim);
    this.#spawn(victim.host);
  }

  async #kill(worker: Worker): Promise<void> {
    worker.isKilled = true;
    worker.child.kill('SIGKILL');
    await worker.closed;
  }

  /** Spreads the processes evenly over the hosts. */
  #fill(): void {
    const running = (host: string): Worker[] => this.#workersOn(host).filter(({ isKilled }) => !isKilled);
    for (const [i, host] of [...this.hosts].entries()) {
      const share = Math.floor((processCount + i) / this.hosts.size);
      for (const worker of running(host).slice(share)) void this.#kill(worker);
      while (running(host).length < share) this.#spawn(host);
    }
  }

  #spawn(host: string): void {
    const addressOf = (name: string): string => `10.0.0.${hostNames.indexOf(name) + 1}`;
    const cluster = {
      join: hostNames.map(addressOf),
      voters,
      listenPeerUrls: [`http://${addressOf(host)}:2380`],
      peerSecretFile: join(this.#directory, 'secret'),
    };
    const options = JSON.stringify({ dataDir: this.#dataDir(host), shared: true, cluster });
    const client = ++this.#spawnCount;
    const child = this.#network.spawn(host, [process.execPath, program, String(client), options]);
    const worker = {
      host,
      child,
      closed: once(child, 'close'),
      done: new Set<string>(),
      count: 0,
      isVoter: false,
      isKilled: false,
    };
    let stderr = '';
    this.workers.add(worker);
    child.stdin!.on('error', () => {});
    child.stderr!.on('data', (text) => (stderr += text));
    createInterface({ input: child.stdout! }).on('line', (line) => this.#record(worker, line));
    child.on('close', (code) => {
      this.workers.delete(worker);
      const isExpected = code === null ? worker.isKilled : code === 0 && worker.done.has('stop');
      if (!isExpected) this.failures.push(`process ${client} on ${host} exited with ${code}: ${stderr}`);
    });
  }

  #record(worker: Worker, line: string): void {
    const { counts } = this;
    const { call, done, count, tookUs, isVoter } = JSON.parse(line) as Report;
    if (done !== undefined) worker.done.add(done);
    if (call !== undefined) this.history.set(`${call.client}@${call.callUs}`, call);
    if (count !== undefined) Object.assign(worker, { count, isVoter });
    if (count !== undefined) counts.increments++;
    const waitedUs = tookUs ?? (call?.returnUs === undefined ? 0 : call.returnUs - call.callUs);
    counts['longest call (ms)'] = Math.max(counts['longest call (ms)'], Math.ceil(waitedUs / 1_000));
  }

  #workersOn(host: string): Worker[] {
    return [...this.workers].filter((worker) => worker.host === host);
  }

  #dataDir(host: string): string {
    return join(this.#directory, host);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)]!;
  }
}

const title = `12 processes on three to six hosts serve every call for ${durationMs / 1_000} s (seed ${seed})`;

test(title, { ...needsNetworkHosts(), timeout: durationMs + 1_800_000 }, async () => {
  const startMs = performance.now();
  const fleet = new Fleet();
  await fleet.ready();
  const steps = [
    () => fleet.scaleTo(3),
    () => fleet.scaleTo(6),
    ...hostNames.map((host) => () => fleet.replace(host)),
    // A long run scales once more for every two minutes.
    ...Array.from({ length: durationMs / 120_000 - 1 }, (_, i) => () => fleet.scaleTo([4, 5, 3, 6][i % 4]!)),
  ];
  for (const [i, step] of steps.entries()) {
    await step();
    const untilMs = startMs + (durationMs * (i + 1)) / steps.length;
    console.log(`step ${i + 1} of ${steps.length} after ${Math.round((performance.now() - startMs) / 1_000)} s`);
    while (performance.now() < untilMs && fleet.failures.length === 0) await sleep(200);
  }
  await fleet.close();
  const history = [...fleet.history.values()];
  expect(await runPorcupine(history.map((call) => JSON.stringify(call)).join('\n'))).toBe('ok');
  tally({
    ...fleet.counts,
    'register calls': history.length,
    seconds: Math.round((performance.now() - startMs) / 1_000),
  });
});
