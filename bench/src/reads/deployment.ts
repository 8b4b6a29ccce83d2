/** Three application processes and their store, for the `reads` and `busy` benchmarks. */
import { type ChildProcess, fork } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { killAll } from '../common/processes.ts';
import { type RedisServers, startRedis } from '../servers/redis.ts';
import type { Commands, Store } from './protocol.ts';

export interface DeploymentOptions {
  /**
   * The built checkout whose library the processes embed. Without one, they share a Redis server.
   */
  readonly checkout?: string;
  readonly localReads?: boolean;
  readonly thread?: boolean;
  readonly directory: string;
  /** The first of three ports. */
  readonly port: number;
}

export class Application {
  readonly process: ChildProcess;

  constructor(store: Store) {
    this.process = fork(new URL('./application.js', import.meta.url), [JSON.stringify(store)]);
  }

  /** Runs a command in the process. Rejects if the process exits first. */
  call<Name extends keyof Commands>(
    name: Name,
    ...argument: Parameters<Commands[Name]>
  ): Promise<Awaited<ReturnType<Commands[Name]>>> {
    return new Promise((resolve, reject) => {
      const exited = (code: number | null): void => reject(new Error(`an application exited with code ${code}`));
      this.process.once('exit', exited);
      this.process.once('message', ({ result }: { result: never }) => {
        this.process.off('exit', exited);
        resolve(result);
      });
      this.process.send([name, ...argument]);
    });
  }
}

export class Deployment {
  readonly applications: readonly Application[];
  readonly #directory: string;
  readonly #redis: RedisServers | undefined;

  private constructor(stores: readonly Store[], directory: string, redis?: RedisServers) {
    this.applications = stores.map((store) => new Application(store));
    this.#directory = directory;
    this.#redis = redis;
  }

  static async start({ checkout, localReads, thread, directory, port }: DeploymentOptions): Promise<Deployment> {
    const names = ['m1', 'm2', 'm3'];
    rmSync(directory, { recursive: true, force: true });
    if (checkout === undefined) {
      const stores = names.map(() => ({ redisPort: port }));
      return new Deployment(stores, directory, await startRedis(directory, port));
    }
    const library = resolve(checkout, 'dist');
    if (!existsSync(join(library, 'quorate.js')))
      throw new Error(`${checkout} is not a built checkout; run "npm run setup" there`);
    const members = Object.fromEntries(names.map((name, i) => [name, `http://127.0.0.1:${port + i}`]));
    const common = { cluster: { members }, ...(localReads ? { localReads } : {}), ...(thread ? { thread } : {}) };
    const stores = names.map((name) => ({ library, options: { ...common, name, dataDir: join(directory, name) } }));
    return new Deployment(stores, directory);
  }

  get pids(): number[] {
    return [...this.applications.map(({ process }) => process.pid!), ...(this.#redis?.pids ?? [])];
  }

  /** Runs a command in all processes concurrently. */
  callAll<Name extends keyof Commands>(
    name: Name,
    ...argument: Parameters<Commands[Name]>
  ): Promise<Awaited<ReturnType<Commands[Name]>>[]> {
    return Promise.all(this.applications.map((application) => application.call(name, ...argument)));
  }

  async stop(): Promise<void> {
    await killAll(this.applications.map(({ process }) => process));
    await this.#redis?.stop();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
