/**
 * Runs a kvd whose disk fails in various ways while clients write. The cluster has one member, so
 * every acknowledged write exists only on that disk and must survive.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Random, SeededRandom } from '@quorate/base';
import { runCommand } from '../cli/kvctl.ts';
import { RawClient } from '../clients/raw-client.ts';
import { freePorts } from '../ports.ts';
import { KvdProcess, waitFor } from '../servers/kvd-process.ts';
import { Ledger } from '../workloads/ledger.ts';
import type { FileSystem } from './mounted-disk.ts';
import { PoweredMember } from './powered-member.ts';

const callers = 6;
/**
 * The power fails at a random write or flush up to this count, which takes about a second to reach.
 */
const requestsMax = 800;
const flags = [
  // Forces frequent segment creation, commits and segment removal.
  ...['--wal-segment-bytes', String(256 * 1024), '--snapshot-count', '100', '--snapshot-catchup-entries', '20'],
  ...['--backend-batch-interval', '20ms'],
];

/** Fills the disk until less than a page is free. */
const fillScript = `
mkdir "$0/filler"
for size in 4M 64K 4K; do
  for ((n = 0; ; n++)); do fallocate -l $size "$0/filler/$size-$n" 2>/dev/null || break; done
done`;

export interface DiskFaultOptions {
  readonly seed: number;
  readonly fileSystem?: FileSystem | undefined;
  /** Environment variables for the member's process. */
  readonly env?: Readonly<Record<string, string>>;
}

export class DiskFaultScenario {
  /** The store appends values of this size, and writes tombstones with plain puts. */
  readonly ledger: Ledger = new Ledger(700);
  /** Violations found so far. Must stay empty. */
  readonly problems: string[] = [];
  readonly #directory: string;
  readonly #host: PoweredMember;
  readonly #random: Random;
  readonly #env: Readonly<Record<string, string>>;

  private constructor(directory: string, member: KvdProcess, { seed, fileSystem, env }: DiskFaultOptions) {
    this.#directory = directory;
    this.#random = new SeededRandom(seed);
    this.#host = new PoweredMember(member, this.#random, fileSystem);
    this.#env = env ?? {};
  }

  static async begin(options: DiskFaultOptions): Promise<DiskFaultScenario> {
    const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
    const directory = mkdtempSync(join(tmpdir(), 'kvd-disk-life-'));
    const initialCluster = `m1=http://127.0.0.1:${peerPort}`;
    const member = { name: 'm1', directory: join(directory, 'm1'), clientPort, peerPort, initialCluster, flags };
    return new DiskFaultScenario(directory, new KvdProcess(member), options);
  }

  /** Starts the member and cuts the power at a random moment. */
  async failPower(): Promise<void> {
    await this.#start();
    const ended = this.#host.failAfter(1 + this.#random.below(requestsMax));
    await this.#write();
    this.#expectEnd(await ended);
  }

  /** Fills the disk under write load until the member exits, then frees the space. */
  async fill(): Promise<void> {
    const { directory } = this.#host.member.options;
    await this.#start();
    const ended = this.#host.member.exited();
    const writes = this.#write();
    await this.#acknowledged(10);
    await runOrThrow(fillScript, directory);
    await writes;
    this.#expectEnd(await ended);
    await runOrThrow('rm -r "$0/filler" && sync -f "$0"', directory);
    await this.#host.close();
  }

  /** Stalls the disk for `ms` under write load. Writes must block and then resume. */
  async stall(ms: number): Promise<void> {
    await this.#start();
    const writes = this.#write();
    await this.#acknowledged(10);
    this.#host.disk.stall(ms);
    await this.#acknowledged(callers + 10);
    await this.#host.fail();
    await writes;
  }

  /** Starts the member one last time and checks that it has every acknowledged write. */
  async verify(): Promise<void> {
    await this.#start();
    await this.#host.member.healthy();
    await this.#compare();
  }

  async close(): Promise<void> {
    await this.#host.close();
    rmSync(this.#directory, { recursive: true });
  }

  async #start(): Promise<void> {
    await this.#host.powerOn();
    if (this.ledger.acknowledgedCount > 0) {
      const corruption = await this.#host.verify();
      if (corruption !== '') this.problems.push(`kvctl verify: ${corruption}`);
    }
    this.#host.member.start({ env: this.#env });
  }

  /**
   * Checks how the member exited. A process that cannot write must kill itself without retrying,
   * and one that cannot open its data directory must log a startup failure.
   */
  #expectEnd(how: number | string): void {
    const { member } = this.#host;
    if (how === 'SIGKILL' || (how === 1 && member.log().endsWith('"msg":"failed to start"}\n'))) return;
    this.problems.push(`the member exited with ${how} when its disk failed: ${member.log().slice(-1_000)}`);
  }

  /** Waits for `count` more acknowledged writes. */
  async #acknowledged(count: number): Promise<void> {
    const enough = this.ledger.acknowledgedCount + count;
    await waitFor(`${count} acknowledged writes`, 60_000, () =>
      Promise.resolve(this.ledger.acknowledgedCount >= enough ? true : undefined),
    );
  }

  /** Checks the stored data against the ledger, then writes until the process exits. */
  async #write(): Promise<void> {
    const { disk, member } = this.#host;
    try {
      await member.healthy();
      await this.#compare();
    } catch (error) {
      if (disk.isOn) throw error;
    }
    const client = new RawClient(member.endpoint);
    await Promise.all(Array.from({ length: callers }, (_, id) => this.#call(client, id)));
    client.close();
  }

  async #compare(): Promise<void> {
    const client = new RawClient(this.#host.member.endpoint);
    try {
      this.problems.push(...this.ledger.problems(await client.everything()));
    } finally {
      client.close();
    }
  }

  async #call(client: RawClient, id: number): Promise<void> {
    for (let n = 0; this.#host.member.running; n++) {
      try {
        if (n % 50 === 49) await this.#maintain(client, id);
        await this.#writeOnce(client, `c${id}-${n % 20}`, n % 7 === 6);
      } catch {
        // Either the disk failed and the outcome is unknown, or the revision is already compacted.
      }
    }
  }

  #maintain(client: RawClient, id: number): Promise<unknown> {
    return id === 0 ? client.defragment() : client.compact(this.ledger.lastRevision - this.#random.below(20));
  }

  async #writeOnce(client: RawClient, key: string, isDeletion: boolean): Promise<void> {
    const { ledger } = this;
    if (isDeletion) {
      const attempt = ledger.delete(key);
      const { header, deleted } = await client.delete(key);
      if (deleted === 0) ledger.acknowledgeAbsence(attempt, header!.revision);
      else ledger.acknowledge([attempt], header!.revision);
      return;
    }
    const attempt = ledger.put(key);
    const { header } = await client.put(key, attempt.value);
    ledger.acknowledge([attempt], header!.revision);
  }
}

/**
 * Runs a script in a child process, because this process serves the disk and must not block on it.
 */
async function runOrThrow(script: string, directory: string): Promise<void> {
  const { code, stderr } = await runCommand('bash', ['-c', script, directory]);
  if (code !== 0) throw new Error(`${script}: ${stderr}`);
}
