/**
 * Runs a kvd or etcd cluster on loopback whose members can be stopped and restarted individually.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Kind, programOf } from './servers.ts';

/** This quota exceeds the size of any benchmark's store. */
const quotaBytes = 64 * 1024 ** 3;

export interface RestartableClusterOptions {
  readonly kind: Kind;
  /** Data directory. It is emptied first unless {@link keepsData} is set. */
  readonly directory: string;
  /** Reuses the data from an earlier run. */
  readonly keepsData?: boolean;
  readonly port: number;
  readonly flags: readonly string[];
  /** Path of the kvd of another checkout. */
  readonly program?: string | undefined;
}

export class RestartableMember {
  readonly endpoint: string;
  readonly #start: () => ChildProcess;
  #child: ChildProcess;

  constructor(endpoint: string, start: () => ChildProcess) {
    this.endpoint = endpoint;
    this.#start = start;
    this.#child = start();
  }

  get pid(): number {
    return this.#child.pid!;
  }

  async kill(signal: 'SIGKILL' | 'SIGTERM' = 'SIGKILL'): Promise<void> {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    this.#child.kill(signal);
    await once(this.#child, 'exit');
  }

  restart(): void {
    this.#child = this.#start();
  }

  /** Returns the CPU seconds used and the bytes read from files and sockets since startup. */
  usage(): { readonly cpuS: number; readonly readBytes: number } {
    const fields = readFileSync(`/proc/${this.pid}/stat`, 'utf8').split(') ')[1]!.split(' ');
    const io = readFileSync(`/proc/${this.pid}/io`, 'utf8');
    return {
      cpuS: (Number(fields[11]) + Number(fields[12])) / ticksPerSecond,
      readBytes: Number(/^rchar: (\d+)$/m.exec(io)?.[1]),
    };
  }

  /**
   * Returns the anonymous resident bytes. Mapped store pages are excluded, because the kernel can
   * reclaim them.
   */
  heapBytes(): number {
    const status = readFileSync(`/proc/${this.#child.pid}/status`, 'utf8');
    return Number(/^RssAnon:\s+(\d+) kB$/m.exec(status)?.[1] ?? 0) * 1024;
  }
}

/** Clock ticks per second of /proc/<pid>/stat. */
const ticksPerSecond = 100;

/** Starts `size` members without waiting for them to become healthy. */
export function startTrio(options: RestartableClusterOptions, size = 3): RestartableMember[] {
  const { directory, port, keepsData = false } = options;
  if (!keepsData) rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  const indexes = Array.from({ length: size }, (_, i) => i);
  const cluster = indexes.map((i) => `${nameOf(i)}=${peerUrlOf(port, i)}`);
  return indexes.map((i) => startMember(options, i, cluster));
}

export function nameOf(i: number): string {
  return `m${i + 1}`;
}

export function peerUrlOf(port: number, i: number): string {
  return `http://127.0.0.1:${port + 2 * i + 1}`;
}

/** Starts member `i`. Each entry of `cluster` has the form `name=url`. */
export function startMember(
  { kind, directory, port, flags, program }: RestartableClusterOptions,
  i: number,
  cluster: readonly string[],
): RestartableMember {
  const { command, args } = programOf(kind, program);
  const endpoint = `127.0.0.1:${port + 2 * i}`;
  const [name, peerUrl] = [nameOf(i), peerUrlOf(port, i)];
  const all = [
    ...['--name', name, '--data-dir', join(directory, name), '--log-level', 'info'],
    ...['--listen-client-urls', `http://${endpoint}`, '--advertise-client-urls', `http://${endpoint}`],
    ...['--listen-peer-urls', peerUrl, '--initial-advertise-peer-urls', peerUrl],
    ...['--initial-cluster', cluster.join(), '--quota-backend-bytes', String(quotaBytes), ...flags],
  ];
  return new RestartableMember(endpoint, () => {
    const log = openSync(join(directory, `${name}.log`), 'a');
    const child = spawn(command, [...args, ...all], { stdio: ['ignore', log, log] });
    closeSync(log);
    return child;
  });
}
