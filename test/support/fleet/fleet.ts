/** Runs replicas with `cluster.voters` in this process, on loopback and with real disks. */
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ClusterOptions, type DurableOptions, type LogTarget, open, type Quorate } from 'quorate';
import { expect, onTestFinished, vi } from 'vitest';

export const silent: LogTarget = { debug() {}, info() {}, warn() {}, error() {} };
/** Options of `vi.waitFor` that leave room for a busy host. */
export const eventually = { timeout: 120_000, interval: 50 } as const;

export type ReplicaOptions = Partial<Omit<DurableOptions, 'dataDir'>> & {
  /** The index of the address to listen on. Default: that of the replica. */
  readonly at?: number;
  readonly open?: typeof open;
};

export class Fleet {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'quorate-fleet-'));
  readonly replicas: Map<number, Quorate> = new Map();
  readonly urls: readonly string[];
  readonly #cluster: ClusterOptions;

  /**
   * By default only the first replica is in `join`, so the others learn of each other through it.
   */
  constructor(ports: readonly number[], cluster: ClusterOptions) {
    const peerSecretFile = join(this.directory, 'secret');
    writeFileSync(peerSecretFile, 'a'.repeat(32));
    this.urls = ports.map((port) => `${cluster.peerCertFile ? 'https' : 'http'}://127.0.0.1:${port}`);
    this.#cluster = { join: this.urls.slice(0, 1), peerSecretFile, ...cluster };
    onTestFinished(async () => {
      await Promise.all([...this.replicas.values()].map((db) => db.close()));
      rmSync(this.directory, { recursive: true });
    });
  }

  get voters(): number[] {
    return [...this.replicas].filter(([, db]) => db.memberId !== 0n).map(([i]) => i);
  }

  dataDir(i: number): string {
    return join(this.directory, `r${i}`);
  }

  async start(i: number, options: ReplicaOptions = {}): Promise<Quorate> {
    const db = await this.openHandle(i, options);
    this.replicas.set(i, db);
    return db;
  }

  /** Opens a handle that the caller must close. */
  openHandle(i: number, { open: opener = open, ...options }: ReplicaOptions = {}): Promise<Quorate> {
    return opener({ logger: silent, ...this.optionsOf(i, options) });
  }

  optionsOf(i: number, { cluster, at = i, ...options }: Omit<ReplicaOptions, 'open'> = {}): DurableOptions {
    return {
      name: `r${i}`,
      dataDir: this.dataDir(i),
      ...options,
      cluster: { ...this.#cluster, listenPeerUrls: [this.urls[at]!], ...cluster },
    };
  }

  async stop(i: number): Promise<void> {
    const db = this.replicas.get(i)!;
    this.replicas.delete(i);
    await db.close();
  }

  async destroy(i: number): Promise<void> {
    await this.stop(i);
    rmSync(this.dataDir(i), { recursive: true });
  }

  hasData(i: number): boolean {
    const wal = join(this.dataDir(i), 'wal');
    return existsSync(join(this.dataDir(i), 'db')) || (existsSync(wal) && readdirSync(wal).length > 0);
  }

  /** Returns the directories that a replica has set aside, oldest first. */
  setAside(i: number): string[] {
    const parent = join(this.dataDir(i), 'set-aside');
    return existsSync(parent) ? readdirSync(parent).map((name) => join(parent, name)) : [];
  }

  /** Resolves when the member list consists of `count` voters, all of which are running. */
  async settled(count: number): Promise<void> {
    await vi.waitFor(async () => {
      const { members } = await this.replicas.get(this.voters[0]!)!.cluster.memberList();
      expect(members.map(({ name }) => name).sort()).toEqual(this.voters.map((i) => `r${i}`).sort());
      expect(members).toHaveLength(count);
    }, eventually);
  }
}
