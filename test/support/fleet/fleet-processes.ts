/** Runs the replicas of a fleet as supervised processes that write all the time, and checks for lost writes. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { ClusterOptions, FleetStatusResponse } from 'quorate';
import { expect, onTestFinished, vi } from 'vitest';
import { Fleet } from './fleet.ts';

const program = fileURLToPath(new URL('fleet-writer.mjs', import.meta.url));
const patiently = { timeout: 120_000, interval: 250 } as const;

export interface ProcessOptions {
  /** The module that exports `open`. Default: the current version. */
  readonly library?: string;
  readonly zone?: string;
}

interface Replica {
  readonly child: ChildProcess;
  readonly exited: Promise<unknown>;
  writes: number;
}

type Message =
  | { readonly written: string }
  | { readonly id: number; readonly result?: unknown; readonly error?: string };

export class ProcessFleet {
  readonly site: Fleet;
  /** The values of the acknowledged writes, by key. */
  readonly #ledger = new Map<string, string>();
  readonly #replicas = new Map<number, Replica>();
  readonly #output: string[] = [];
  #lastId = 0;

  constructor(ports: readonly number[], cluster: ClusterOptions) {
    this.site = new Fleet(ports, { ...cluster, join: ports.map((port) => `127.0.0.1:${port}`) });
    onTestFinished(async ({ task }) => {
      await Promise.all([...this.#replicas.keys()].map((i) => this.kill(i)));
      if (task.result?.state === 'fail') console.log(this.#output.join(''));
    });
  }

  /** Starts replica `i`, and restarts it whenever it exits by itself. */
  start(i: number, options: ProcessOptions = {}): void {
    const { library = 'quorate', zone } = options;
    const settings = JSON.stringify(this.site.optionsOf(i, { cluster: { zone } }));
    const child = fork(program, [library, settings], { execArgv: [], serialization: 'advanced', silent: true });
    const replica = { child, exited: once(child, 'exit'), writes: 0 };
    this.#replicas.set(i, replica);
    child.stderr!.on('data', (text) => this.#output.push(`r${i}: ${text}`));
    child.on('message', (message: Message) => {
      if (!('written' in message)) return;
      this.#ledger.set(message.written, message.written);
      replica.writes++;
    });
    child.on('exit', () => {
      if (this.#replicas.get(i) === replica) this.start(i, options);
    });
  }

  async kill(i: number): Promise<void> {
    const { child, exited } = this.#replicas.get(i)!;
    this.#replicas.delete(i);
    child.kill('SIGKILL');
    await exited;
  }

  /** Closes the replica's handle, and ends its process. */
  async stop(i: number): Promise<void> {
    await this.call(i, 'close');
    await this.kill(i);
  }

  signal(i: number, signal: NodeJS.Signals): void {
    this.#replicas.get(i)!.child.kill(signal);
  }

  /** Runs a command of fleet-writer.mjs in a replica that has opened. */
  call<Result>(i: number, command: string, ...args: string[]): Promise<Result> {
    const { child, exited } = this.#replicas.get(i)!;
    const id = ++this.#lastId;
    return new Promise((resolve, reject) => {
      const listener = (message: Message): void => {
        if (!('id' in message) || message.id !== id) return;
        child.off('message', listener);
        if (message.error === undefined) resolve(message.result as Result);
        else reject(new Error(`${command} failed on r${i}: ${message.error}`));
      };
      child.on('message', listener).send({ id, command, args }, (error) => error && reject(error));
      void exited.then(() => reject(new Error(`r${i} exited during ${command}`)));
    });
  }

  async put(i: number, name: string, value: string): Promise<void> {
    await this.call(i, 'put', `ledger/${name}`, value);
    this.#ledger.set(`ledger/${name}`, value);
  }

  /** Resolves when each of these replicas has completed further writes. */
  async writing(replicas: readonly number[]): Promise<void> {
    const before = new Map([...this.#replicas.values()].map((replica) => [replica, replica.writes]));
    const isIdle = (replica: Replica): boolean => replica.writes < (before.get(replica) ?? 0) + 2;
    await vi.waitFor(() => {
      expect(
        replicas.filter((i) => isIdle(this.#replicas.get(i)!)),
        'the replicas that cannot write',
      ).toEqual([]);
    }, patiently);
  }

  /** Resolves with the first status from replica `i` that matches `expected`. */
  reports(i: number, expected: object): Promise<FleetStatusResponse> {
    return vi.waitFor(async () => {
      const status = await this.call<FleetStatusResponse>(i, 'status');
      expect(status).toMatchObject(expected);
      return status;
    }, patiently);
  }

  /** Requires that every replica has every acknowledged write. Returns their number. */
  async expectNoLostWrite(): Promise<number> {
    const acknowledged = [...this.#ledger];
    for (const i of this.#replicas.keys()) {
      const stored = await vi.waitFor(() => this.call<Record<string, string>>(i, 'read'), patiently);
      expect(
        acknowledged.filter(([key, value]) => stored[key] !== value),
        `the writes that r${i} lacks`,
      ).toEqual([]);
    }
    return acknowledged.length;
  }
}

/** Returns the numbers of the voters in a status. */
export function votersIn({ replicas }: FleetStatusResponse): number[] {
  return replicas
    .filter(({ role }) => role === 'voter')
    .map(({ name }) => Number(name.slice(1)))
    .sort();
}
