/**
 * Starts, waits for and stops the server processes of tests and benchmarks: kvd, etcd and others.
 * Benchmarks import it as `@quorate/test/launcher`.
 */
import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { appendFileSync, closeSync, openSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

/** An exit code, or the name of the signal that terminated the process. */
export type ExitStatus = number | string;

export interface LaunchOptions extends Pick<SpawnOptions, 'cwd' | 'env' | 'gid' | 'uid'> {
  /** Opens an IPC channel to a Node.js process. */
  readonly ipc?: boolean;
}

/** The settings that every member needs. kvd and etcd use the same flags for them. */
export interface MemberSettings {
  readonly name: string;
  readonly dataDir: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
  readonly initialCluster: string;
  readonly logLevel: 'info' | 'warn' | 'error';
  /** Default: `clientUrl`. */
  readonly listenClientUrls?: string;
  /** Default: `peerUrl`. */
  readonly listenPeerUrls?: string;
}

export interface Usage {
  readonly cpuSeconds: number;
  readonly residentBytes: number;
}

const pauseMaxMs = 100;
/** Units of /proc/<pid>/stat. */
const ticksPerSecond = 100;
const pageBytes = 4096;

/** One run of a server. The constructor starts it, and its output is appended to a log file. */
export class ServerProcess {
  readonly child: ChildProcess;
  /** Resolves once the process has exited. */
  readonly exited: Promise<ExitStatus>;
  readonly #logPath: string;
  #exitStatus: ExitStatus | undefined;

  constructor([program, ...args]: readonly string[], logPath: string, { ipc, ...options }: LaunchOptions = {}) {
    const log = openSync(logPath, 'a');
    this.child = spawn(program!, args, { ...options, stdio: ['ignore', log, log, ipc ? 'ipc' : 'ignore'] });
    closeSync(log);
    this.#logPath = logPath;
    this.child.on('error', (error) => appendFileSync(logPath, `${error.message}\n`));
    this.exited = new Promise((resolve) => {
      // Unlike 'exit', this event also fires if the program could not be started.
      this.child.once('close', (code, signal) => {
        this.#exitStatus = code ?? signal!;
        resolve(this.#exitStatus);
      });
    });
  }

  get pid(): number {
    return this.child.pid!;
  }

  /** Undefined while the process is running. */
  get exitStatus(): ExitStatus | undefined {
    return this.#exitStatus;
  }

  /** Sends a signal, and resolves once the process has exited. */
  kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<ExitStatus> {
    this.child.kill(signal);
    return this.exited;
  }

  log(): string {
    return readFileSync(this.#logPath, 'utf8');
  }

  /** Like {@link waitFor}, but also fails if the process exits. The error includes the log's tail. */
  async waitFor(what: string, limitMs: number, probe: () => Promise<true | undefined>): Promise<void> {
    try {
      await waitFor(what, limitMs, async () => {
        const result = await probe();
        // Checked after the probe, because another server on the same port could have responded.
        this.#assertRunning();
        return result;
      });
    } catch (cause) {
      throw new Error(`${String(cause)}\n${this.log().slice(-4_000)}`, { cause });
    }
  }

  /** Returns the CPU time of all threads and the resident memory. Works only on Linux. */
  usage(): Usage {
    this.#assertRunning();
    const fields = readFileSync(`/proc/${this.pid}/stat`, 'utf8').split(') ')[1]!.split(' ').map(Number);
    return { cpuSeconds: (fields[11]! + fields[12]!) / ticksPerSecond, residentBytes: fields[21]! * pageBytes };
  }

  #assertRunning(): void {
    const status = this.#exitStatus;
    if (status !== undefined) throw new Error(`the server exited with ${status}; see ${this.#logPath}`);
  }
}

export function memberFlags(member: MemberSettings): string[] {
  const { clientUrl, peerUrl, listenClientUrls = clientUrl, listenPeerUrls = peerUrl } = member;
  return [
    ...['--name', member.name, '--data-dir', member.dataDir],
    ...['--listen-client-urls', listenClientUrls, '--advertise-client-urls', clientUrl],
    ...['--listen-peer-urls', listenPeerUrls, '--initial-advertise-peer-urls', peerUrl],
    ...['--initial-cluster', member.initialCluster, '--log-level', member.logLevel],
  ];
}

/** Kills the servers that are still running, and waits for them to exit. */
export async function killServers(servers: readonly { kill(signal: 'SIGKILL'): Promise<unknown> }[]): Promise<void> {
  await Promise.all(servers.map((server) => server.kill('SIGKILL')));
}

/**
 * Polls until `probe` returns a value, or throws an error that names `what` after `limitMs`.
 * Polling backs off to leave CPU time for the process being waited for.
 */
export async function waitFor<T>(what: string, limitMs: number, probe: () => Promise<T | undefined>): Promise<T> {
  const deadline = Date.now() + limitMs;
  for (let pauseMs = 10; ; pauseMs = Math.min(pauseMs * 1.5, pauseMaxMs)) {
    const found = await probe();
    if (found !== undefined) return found;
    if (Date.now() > deadline) throw new Error(`not within ${limitMs} ms: ${what}`);
    await sleep(pauseMs);
  }
}

/** Returns true if /health returns 200, and otherwise undefined, as `waitFor` expects. */
export async function isHealthy(endpoint: string): Promise<true | undefined> {
  try {
    const response = await fetch(`http://${endpoint}/health`, { signal: AbortSignal.timeout(2_000) });
    return response.ok ? true : undefined;
  } catch {
    return undefined;
  }
}
