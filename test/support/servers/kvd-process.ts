/**
 * Starts, kills and waits for real kvd processes. Signals are sent only to processes started here.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ExitStatus, isHealthy, killServers, memberFlags, ServerProcess } from '../launcher.ts';
import { clusterLocations, type MemberLocation } from '../ports.ts';
import { root } from '../root.ts';

export { waitFor } from '../launcher.ts';

export const kvdProgram: string = join(root, 'dist', 'bin', 'kvd.cjs');
export const kvctlProgram: string = join(root, 'dist', 'bin', 'kvctl.cjs');
/** The programs that can run a member of a {@link KvdCluster}, by name. */
export const memberPrograms: Readonly<Record<string, string>> = {
  kvd: kvdProgram,
  thread: join(import.meta.dirname, 'threaded-member.mjs'),
};

/**
 * Timing flags slow enough that a busy host causes no elections during calls that are not retried.
 */
export const calm: readonly string[] = ['--heartbeat-interval', '500', '--election-timeout', '5000'];

/**
 * Flags that serve clients through grpc-js. Setting KVD_RPC_TRANSPORT instead selects the transport
 * for every member that a test run starts.
 */
export const grpcJsFlags: readonly string[] =
  process.env['KVD_RPC_TRANSPORT'] === undefined ? ['--rpc-transport', 'grpc-js'] : [];

export interface KvdOptions extends MemberLocation {
  readonly directory: string;
  /** Additional command-line flags. */
  readonly flags: readonly string[];
  /** A script to run instead of kvd, with the same flags. */
  readonly program?: string | undefined;
}

export interface StartOptions {
  readonly env?: Readonly<Record<string, string>>;
  readonly flags?: readonly string[];
  /** A command that executes its remaining arguments in the same process. */
  readonly prefix?: readonly string[];
  /** The `node` executable. Default: that of the test. */
  readonly node?: string;
}

export class KvdProcess {
  readonly options: KvdOptions;
  readonly logPath: string;
  #process: ServerProcess | undefined;

  constructor(options: KvdOptions) {
    this.options = options;
    this.logPath = join(options.directory, '..', `${options.name}.log`);
  }

  get name(): string {
    return this.options.name;
  }

  get endpoint(): string {
    return `127.0.0.1:${this.options.clientPort}`;
  }

  get running(): boolean {
    return this.#process !== undefined && this.endedBy === undefined;
  }

  /**
   * Exit code or signal of the last process. Undefined while it runs and before the first start.
   */
  get endedBy(): ExitStatus | undefined {
    return this.#process?.exitStatus;
  }

  get pid(): number | undefined {
    return this.running ? this.#process!.pid : undefined;
  }

  start(extra: StartOptions = {}): void {
    if (this.running) throw new Error(`${this.name} is already running`);
    const { directory, peerPort, program = kvdProgram, flags } = this.options;
    const urls = { clientUrl: `http://${this.endpoint}`, peerUrl: `http://127.0.0.1:${peerPort}` };
    const command = [
      ...(extra.prefix ?? []),
      ...[extra.node ?? process.execPath, program],
      ...memberFlags({ ...this.options, ...urls, dataDir: directory, logLevel: 'warn' }),
      ...flags,
      ...(extra.flags ?? []),
    ];
    this.#process = new ServerProcess(command, this.logPath, { env: { ...process.env, ...extra.env } });
  }

  /** Sends a signal and resolves with the exit code or signal name once the process has exited. */
  kill(signal: NodeJS.Signals): Promise<ExitStatus> {
    this.signal(signal);
    return this.exited();
  }

  signal(signal: NodeJS.Signals): void {
    this.#process?.child.kill(signal);
  }

  /** Resolves with the exit code or signal once the process has exited. */
  async exited(): Promise<ExitStatus> {
    return this.#process?.exited ?? 0;
  }

  log(): string {
    return existsSync(this.logPath) ? readFileSync(this.logPath, 'utf8') : '';
  }

  /**
   * Resolves once /health returns 200, meaning that the member is serving and has a leader. Rejects
   * if the process exits first.
   */
  async healthy(limitMs = 100_000): Promise<void> {
    if (this.#process === undefined) throw new Error(`${this.name} has not been started`);
    await this.#process.waitFor(`${this.name} healthy`, limitMs, () => isHealthy(this.endpoint));
  }
}

/** A cluster on loopback. close() kills its members and removes their directories. */
export class KvdCluster {
  readonly directory: string;
  readonly members: readonly KvdProcess[];

  private constructor(directory: string, members: readonly KvdProcess[]) {
    this.directory = directory;
    this.members = members;
  }

  /** Reserves ports and directories without starting any member. */
  static async create(size: number, flags: readonly string[] = [], program?: string): Promise<KvdCluster> {
    const directory = mkdtempSync(join(tmpdir(), 'kvd-test-'));
    const members = (await clusterLocations(size)).map(
      (location) => new KvdProcess({ ...location, directory: join(directory, location.name), flags, program }),
    );
    return new KvdCluster(directory, members);
  }

  /** Creates and starts a cluster and waits until every member is healthy. Cleans up on failure. */
  static async start(size: number, flags: readonly string[] = []): Promise<KvdCluster> {
    const cluster = await KvdCluster.create(size, flags);
    for (const member of cluster.members) member.start();
    try {
      await cluster.healthy();
    } catch (error) {
      await cluster.close();
      throw error;
    }
    return cluster;
  }

  get endpoints(): string[] {
    return this.members.map((member) => member.endpoint);
  }

  async healthy(limitMs?: number): Promise<void> {
    await Promise.all(this.members.map((member) => member.healthy(limitMs)));
  }

  async close(): Promise<void> {
    await killServers(this.members);
    rmSync(this.directory, { recursive: true, force: true });
  }
}
