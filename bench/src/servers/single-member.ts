/** Runs a single member that can be stopped, killed and restarted, and reports its resource use. */
import { mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { Agent, get } from 'node:http';
import { join } from 'node:path';
import { memberFlags, ServerProcess } from '@quorate/test/launcher';
import { type Kind, programOf } from './servers.ts';

/** Memory use of a process in bytes, as reported by Linux. */
export interface Memory {
  readonly resident: number;
  /**
   * Resident memory that is not file-backed, mainly heaps. The rest is mapped store and executable
   * pages, which the kernel can reclaim.
   */
  readonly anonymous: number;
  /** Peak resident set size. */
  readonly peak: number;
}

/** Disk space allocated to a member's files. */
export interface Disk {
  /** Size of the lmdb file for kvd, or the bbolt file for etcd. */
  readonly storeBytes: number;
  readonly totalBytes: number;
}

export interface SingleMemberOptions {
  readonly kind: Kind;
  readonly directory: string;
  readonly port: number;
  /** Node.js flags. Ignored for etcd. */
  readonly nodeFlags?: readonly string[];
  /** Additional flags of the server. */
  readonly flags?: readonly string[];
  /** Path of the kvd of another checkout. */
  readonly program?: string;
}

const healthyWithinMs = 300_000;
const pollMs = 5;
const statBlockBytes = 512;

/** A member, and its process while one is running. */
export class SingleMember {
  readonly endpoint: string;
  readonly #options: SingleMemberOptions;
  readonly #agent = new Agent({ keepAlive: true });
  #server: ServerProcess | undefined;

  constructor(options: SingleMemberOptions) {
    this.#options = options;
    this.endpoint = `127.0.0.1:${options.port}`;
    mkdirSync(options.directory, { recursive: true });
  }

  /** Starts the process and waits until /health succeeds. Returns the elapsed milliseconds. */
  async start(): Promise<number> {
    const { kind, directory, port, nodeFlags = [] } = this.#options;
    const { command, args } = programOf(kind, this.#options.program);
    const peerUrl = `http://127.0.0.1:${port + 1}`;
    const flags = memberFlags({
      name: 'm1',
      dataDir: join(directory, 'data'),
      clientUrl: `http://${this.endpoint}`,
      peerUrl,
      initialCluster: `m1=${peerUrl}`,
      logLevel: 'error',
    });
    const program = [command, ...(kind === 'kvd' ? nodeFlags : []), ...args];
    const startedMs = performance.now();
    const server = new ServerProcess(
      [...program, ...flags, `--quota-backend-bytes=${16 * 1024 ** 3}`, ...(this.#options.flags ?? [])],
      join(directory, 'log'),
    );
    this.#server = server;
    // The launcher's polling backs off, which is too coarse to measure startup time.
    while (!(await this.#isHealthy())) {
      if (server.exitStatus !== undefined)
        throw new Error(`${kind} exited with ${server.exitStatus}; see ${directory}/log`);
      if (performance.now() - startedMs > healthyWithinMs)
        throw new Error(`timed out waiting for ${kind} to become healthy`);
      await new Promise((resolve) => setTimeout(resolve, pollMs));
    }
    return performance.now() - startedMs;
  }

  /** Sends the signal and waits for the process to exit. */
  async end(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    await this.#server?.kill(signal);
  }

  memory(): Memory {
    return memoryOf(this.#server!.pid);
  }

  /** Returns the CPU seconds that all threads of the process have used. */
  cpuSeconds(): number {
    return this.#server!.usage().cpuSeconds;
  }

  disk(): Disk {
    return diskOf(this.#options.directory);
  }

  #isHealthy(): Promise<boolean> {
    return new Promise((resolve) => {
      const request = get(`http://${this.endpoint}/health`, { agent: this.#agent }, (response) => {
        response.resume();
        response.once('end', () => resolve(response.statusCode === 200));
        response.once('error', () => resolve(false));
      });
      request.once('error', () => resolve(false));
    });
  }
}

export function memoryOf(pid: number): Memory {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const bytes = (name: string): number => Number(new RegExp(`^${name}:\\s+(\\d+) kB$`, 'm').exec(status)![1]) * 1024;
  return { resident: bytes('VmRSS'), anonymous: bytes('RssAnon'), peak: bytes('VmHWM') };
}

export function diskOf(directory: string): Disk {
  const disk = { storeBytes: 0, totalBytes: 0 };
  addFiles(directory, disk);
  return disk;
}

function addFiles(directory: string, disk: { storeBytes: number; totalBytes: number }): void {
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) {
      addFiles(path, disk);
      continue;
    }
    const bytes = (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0) * statBlockBytes;
    disk.totalBytes += bytes;
    if (entry.name === 'db') disk.storeBytes += bytes;
  }
}
