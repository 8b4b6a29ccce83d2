/**
 * Locates and starts real etcd servers and clients as test oracles. Signals are sent only to child
 * processes started here.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { env } from 'node:process';
import { findProgram, type Needs, needs } from '@quorate/base/testing';
import { isHealthy, memberFlags, ServerProcess } from '../launcher.ts';
import { clusterLocations, freePorts, type MemberLocation } from '../ports.ts';

/** An installed etcd version. */
export interface EtcdInstallation {
  /** The full version, such as `3.4.23`. */
  readonly version: string;
  /** The minor version, such as `3.4`. */
  readonly minor: string;
  readonly etcd: string;
  readonly etcdctl: string;
}

/**
 * Directories of the newer versions that `.ci/setup` installs in addition to the distribution's
 * etcd.
 */
const directories = env['QUORATE_ETCD']?.split(':') ?? [];
const installed = [findProgram('etcd'), ...directories.map((directory) => join(directory, 'etcd'))]
  .flatMap((etcd) => (etcd === undefined ? [] : installation(etcd)))
  .filter(({ version }, i, all) => all.findIndex((other) => other.version === version) === i);

/** Test options that skip a test unless some version of etcd is installed. */
export const needsEtcd: Needs = needs('etcd', installed.length > 0);

/** Returns the installed versions, oldest first. */
export function installedEtcds(): readonly EtcdInstallation[] {
  return installed;
}

/**
 * Returns the versions for tests that run once per version. If none is installed, returns a
 * placeholder so that the summary lists the tests that {@link needsEtcd} skips.
 */
export function etcdsToCompare(): readonly EtcdInstallation[] {
  const any = { version: 'of any version', minor: '3.5', etcd: 'etcd', etcdctl: 'etcdctl' };
  return installed.length > 0 ? installed : [any];
}

/** Returns the two newest versions, for tests that take minutes per version. */
export function newestEtcds(): readonly EtcdInstallation[] {
  return etcdsToCompare().slice(-2);
}

function installation(etcd: string): EtcdInstallation[] {
  const etcdctl = `${etcd}ctl`;
  try {
    const version = /etcd Version: (\d+\.\d+)(\.\S+)/.exec(String(execFileSync(etcd, ['--version'])));
    execFileSync(etcdctl, ['version']);
    return version === null ? [] : [{ version: version[1]! + version[2]!, minor: version[1]!, etcd, etcdctl }];
  } catch {
    return [];
  }
}

export interface EtcdOptions {
  readonly installation: EtcdInstallation;
  readonly flags?: readonly string[];
  /**
   * The advertised peer URL. Member and cluster ids derive from it, so equal URLs give equal ids.
   */
  readonly peerUrl?: string;
  /**
   * Also listens with TLS on {@link EtcdProcess.secureEndpoint}. `flags` must specify the
   * certificates.
   */
  readonly secure?: boolean;
  /** Populates the data directory before the first startup. */
  readonly prepare?: (etcd: EtcdProcess) => Promise<void>;
}

interface Location extends MemberLocation {
  readonly securePort?: number;
  readonly peerUrl: string;
}

/** An etcd process with its own temporary directory. */
export class EtcdProcess {
  /** The client address, as `127.0.0.1:<port>`. */
  readonly endpoint: string;
  /** The TLS client address, as `127.0.0.1:<port>`, if `secure` is set. */
  readonly secureEndpoint: string;
  readonly #options: EtcdOptions;
  readonly #location: Location;
  readonly #directory: string = mkdtempSync(join(tmpdir(), 'etcd-oracle-'));
  #process: ServerProcess | undefined;

  private constructor(options: EtcdOptions, place: Location) {
    this.#options = options;
    this.#location = place;
    this.endpoint = `127.0.0.1:${place.clientPort}`;
    this.secureEndpoint = `127.0.0.1:${place.securePort}`;
  }

  /** Starts a single-member cluster and waits until it is ready. */
  static async start(options: EtcdOptions): Promise<EtcdProcess> {
    const [clientPort, peerPort, securePort] = (await freePorts(3)) as [number, number, number];
    const peerUrl = options.peerUrl ?? `http://127.0.0.1:${peerPort}`;
    const initialCluster = `oracle=${peerUrl}`;
    const ports = { clientPort, peerPort, ...(options.secure === true ? { securePort } : {}) };
    const etcd = new EtcdProcess(options, { name: 'oracle', ...ports, peerUrl, initialCluster });
    await options.prepare?.(etcd);
    await etcd.up();
    return etcd;
  }

  /** Starts `count` members named m1, m2, … with `flags`, and waits until they are ready. */
  static async startCluster(
    count: number,
    installation: EtcdInstallation,
    flags: readonly string[] = [],
  ): Promise<EtcdProcess[]> {
    const processes = (await clusterLocations(count)).map(
      (member) =>
        new EtcdProcess({ installation, flags }, { ...member, peerUrl: `http://127.0.0.1:${member.peerPort}` }),
    );
    try {
      await Promise.all(processes.map((process) => process.up()));
    } catch (error) {
      for (const process of processes) process.stop();
      throw error;
    }
    return processes;
  }

  /** Creates a member without starting it. */
  static create(options: EtcdOptions, location: Location): EtcdProcess {
    return new EtcdProcess(options, location);
  }

  get dataDir(): string {
    return join(this.#directory, 'data');
  }

  /** The peer URL, as `http://127.0.0.1:<port>`. */
  get peerUrl(): string {
    return this.#location.peerUrl;
  }

  /** Starts or restarts the process and waits until it has a leader. */
  async up(): Promise<void> {
    const { installation, flags = [] } = this.#options;
    const { securePort, peerPort } = this.#location;
    const clientUrl = `http://${this.endpoint}`;
    const ownFlags = memberFlags({
      ...this.#location,
      dataDir: this.dataDir,
      clientUrl,
      listenClientUrls: securePort === undefined ? clientUrl : `${clientUrl},https://${this.secureEndpoint}`,
      listenPeerUrls: `http://127.0.0.1:${peerPort}`,
      logLevel: 'error',
    });
    const inherited = Object.fromEntries(Object.entries(env).filter(([key]) => !key.startsWith('ETCD')));
    // One thread and fewer garbage collections save CPU time, and are safe with a test's small heap.
    this.#process = new ServerProcess([installation.etcd, ...ownFlags, ...flags], join(this.#directory, 'log'), {
      env: { ...inherited, GOMAXPROCS: '1', GOGC: '400' },
    });
    try {
      await this.healthy(30_000);
    } catch (error) {
      this.stop();
      throw error;
    }
  }

  /** Resolves once /health returns 200. Rejects with the log's tail if the process exits first. */
  healthy(limitMs: number): Promise<void> {
    return this.#process!.waitFor(`etcd ${this.#location.name} healthy`, limitMs, () => isHealthy(this.endpoint));
  }

  logTail(): string {
    return this.#process?.log().slice(-2_000) ?? '';
  }

  signal(signal: NodeJS.Signals): void {
    this.#process?.child.kill(signal);
  }

  /** Kills the process with SIGKILL and waits for it to exit. */
  async kill(): Promise<void> {
    await this.#process?.kill();
  }

  /** Kills the process and removes its directory. */
  stop(): void {
    this.signal('SIGKILL');
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  }
}
