/**
 * Runs a kvd or etcd cluster on loopback whose members can be stopped and restarted individually.
 */
import { mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { memberFlags, ServerProcess } from '@quorate/test/launcher';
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
  readonly #start: () => ServerProcess;
  #process: ServerProcess;

  constructor(endpoint: string, start: () => ServerProcess) {
    this.endpoint = endpoint;
    this.#start = start;
    this.#process = start();
  }

  get pid(): number {
    return this.#process.pid;
  }

  async kill(signal: 'SIGKILL' | 'SIGTERM' = 'SIGKILL'): Promise<void> {
    await this.#process.kill(signal);
  }

  restart(): void {
    this.#process = this.#start();
  }

  /** Returns the CPU seconds used and the bytes read from files and sockets since startup. */
  usage(): { readonly cpuS: number; readonly readBytes: number } {
    const io = readFileSync(`/proc/${this.pid}/io`, 'utf8');
    return { cpuS: this.#process.usage().cpuSeconds, readBytes: Number(/^rchar: (\d+)$/m.exec(io)?.[1]) };
  }

  /**
   * Returns the anonymous resident bytes. Mapped store pages are excluded, because the kernel can
   * reclaim them.
   */
  heapBytes(): number {
    const status = readFileSync(`/proc/${this.pid}/status`, 'utf8');
    return Number(/^RssAnon:\s+(\d+) kB$/m.exec(status)?.[1] ?? 0) * 1024;
  }
}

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
  const name = nameOf(i);
  const urls = { clientUrl: `http://${endpoint}`, peerUrl: peerUrlOf(port, i), initialCluster: cluster.join() };
  const ownFlags = memberFlags({ name, dataDir: join(directory, name), ...urls, logLevel: 'info' });
  const line = [command, ...args, ...ownFlags, '--quota-backend-bytes', String(quotaBytes), ...flags];
  return new RestartableMember(endpoint, () => new ServerProcess(line, join(directory, `${name}.log`)));
}
