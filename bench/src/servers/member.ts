/** Starts, waits for, suspends, restarts and stops one kvd or etcd process. Both get the same flags. */
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { memberFlags, ServerProcess, type Usage } from '@quorate/test/launcher';
import type { Certificate } from './certificate.ts';
import { commandOf, type Kind } from './programs.ts';

/** The settings that all members of a cluster share. They listen on loopback. */
export interface ClusterOptions {
  readonly kind: Kind;
  /** Number of members. Default: 1. */
  readonly size?: number;
  /** Holds the data directory and the log of each member. */
  readonly directory: string;
  /** Client port of the first member. Each member's peer port follows its client port. */
  readonly port: number;
  /** Offset from each of these ports to the one that is advertised, where a proxy listens. */
  readonly proxyOffset?: number;
  /** Path of the kvd of another checkout. */
  readonly program?: string | undefined;
  /** A module to preload into kvd that reports measurements. It adds a small overhead. */
  readonly probe?: URL;
  /** Default: 1000, the default of both servers. */
  readonly electionTimeoutMs?: number;
  /** Enables mutual TLS, with this certificate for all members and clients. */
  readonly certificate?: Certificate | undefined;
  /** Additional command-line flags. */
  readonly flags?: readonly string[];
}

/** This quota exceeds the size of any benchmark's store. */
const quotaBytes = 16 * 1024 ** 3;
/** With TLS, the offset from a member's client port to its plaintext metrics and health port. */
const metricsPortOffset = 50;
const healthyWithinMs = 300_000;
/** The interval is short and constant, because startup time is measured. */
const pollMs = 5;

export class Member {
  readonly name: string;
  readonly dataDir: string;
  /** The advertised client port and endpoint. */
  readonly port: number;
  readonly endpoint: string;
  readonly peerUrl: string;
  readonly #options: ClusterOptions;
  readonly #listenPort: number;
  readonly #metricsUrl: string;
  #process: ServerProcess | undefined;

  /** Describes member number `index` of a cluster, without starting it or touching its data. */
  constructor(options: ClusterOptions, index = 0) {
    this.#options = options;
    this.#listenPort = options.port + 2 * index;
    this.#metricsUrl = `http://127.0.0.1:${this.#listenPort + (options.certificate ? metricsPortOffset : 0)}`;
    this.name = `m${index + 1}`;
    this.dataDir = join(options.directory, this.name);
    this.port = this.#listenPort + (options.proxyOffset ?? 0);
    this.endpoint = `127.0.0.1:${this.port}`;
    this.peerUrl = this.#urlOf(this.port + 1);
  }

  get pid(): number {
    return this.#process!.pid;
  }

  /**
   * Starts or restarts the process, through the command `prefix` if there is one, and waits until
   * /health succeeds. Returns the elapsed milliseconds.
   */
  async start(prefix: readonly string[] = []): Promise<number> {
    const { kind, directory, program, probe } = this.#options;
    const [executable, ...args] = commandOf(kind, program);
    const preload = probe !== undefined && kind === 'kvd' ? ['--import', probe.href] : [];
    const command = [...prefix, executable!, ...preload, ...args, ...this.#flags()];
    mkdirSync(directory, { recursive: true });
    const startedMs = performance.now();
    const server = new ServerProcess(command, join(directory, `${this.name}.log`), { ipc: preload.length > 0 });
    this.#process = server;
    while ((await httpGet(`${this.#metricsUrl}/health`)) === undefined) {
      if (server.exitStatus !== undefined || performance.now() - startedMs > healthyWithinMs) {
        const reason = server.exitStatus === undefined ? 'timed out' : `exited with ${server.exitStatus}`;
        throw new Error(`${kind} ${this.name} ${reason} before it was healthy\n${server.log().slice(-4_000)}`);
      }
      await sleep(pollMs);
    }
    return performance.now() - startedMs;
  }

  /** Sends the signal and waits for the process to exit. */
  async kill(signal: 'SIGKILL' | 'SIGTERM' = 'SIGKILL'): Promise<void> {
    await this.#process?.kill(signal);
  }

  suspend(): void {
    this.#process!.child.kill('SIGSTOP');
  }

  resume(): void {
    this.#process!.child.kill('SIGCONT');
  }

  usage(): Usage {
    return this.#process!.usage();
  }

  /** Returns the text of /metrics, which is empty if the member does not respond. */
  async metrics(): Promise<string> {
    return (await httpGet(`${this.#metricsUrl}/metrics`)) ?? '';
  }

  /** Returns the next report of the preloaded probe. */
  async queryProbe<Report>(): Promise<Report> {
    const { child } = this.#process!;
    child.send('report');
    return (await once(child, 'message'))[0] as Report;
  }

  #flags(): string[] {
    const { electionTimeoutMs = 1_000, certificate, flags = [] } = this.#options;
    return [
      ...memberFlags({
        name: this.name,
        dataDir: this.dataDir,
        clientUrl: this.#urlOf(this.port),
        peerUrl: this.peerUrl,
        listenClientUrls: this.#urlOf(this.#listenPort),
        listenPeerUrls: this.#urlOf(this.#listenPort + 1),
        initialCluster: membersOf(this.#options)
          .map(({ name, peerUrl }) => `${name}=${peerUrl}`)
          .join(),
        logLevel: 'error',
      }),
      ...['--quota-backend-bytes', String(quotaBytes), '--election-timeout', String(electionTimeoutMs)],
      ...(certificate === undefined ? [] : ['--listen-metrics-urls', this.#metricsUrl, ...tlsFlags(certificate)]),
      ...flags,
    ];
  }

  #urlOf(port: number): string {
    return `${this.#options.certificate === undefined ? 'http' : 'https'}://127.0.0.1:${port}`;
  }
}

/** Describes all members of a cluster. */
export function membersOf(options: ClusterOptions): Member[] {
  return Array.from({ length: options.size ?? 1 }, (_, index) => new Member(options, index));
}

/** Returns the flags that require a trusted certificate from both sides of every connection. */
function tlsFlags({ certFile, keyFile }: Certificate): string[] {
  return ['--', '--peer-'].flatMap((prefix) => [
    ...[`${prefix}cert-file`, certFile, `${prefix}key-file`, keyFile],
    ...[`${prefix}trusted-ca-file`, certFile, `${prefix}client-cert-auth`],
  ]);
}

/** Returns the body of a successful response. `fetch` would take more CPU time from a starting server. */
function httpGet(url: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const fail = (): void => resolve(undefined);
    const request = get(url, { timeout: 1_000 }, (response) => {
      text(response).then((body) => resolve(response.statusCode === 200 ? body : undefined), fail);
    });
    request.on('timeout', () => request.destroy()).on('error', fail);
  });
}
