/** `kvctl` leaves the pipes that it shares with its command as they are, and a full one does not stall it. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, mkdtempSync, openSync, readFileSync, readSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { Client } from 'quorate/client';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { calm, KvdCluster, kvctlProgram, waitFor } from '../../support/servers/kvd-process.ts';

let directory: string;
let cluster: KvdCluster;
let client: Client;
beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-pipes-'));
  cluster = await KvdCluster.start(1, calm);
  client = new Client({ endpoints: cluster.endpoints });
});
afterAll(async () => {
  client?.close();
  await cluster?.close();
  rmSync(directory, { recursive: true });
});

/** A named pipe, whose writing end is shared with the processes that it starts. */
class Pipe {
  readonly #path = join(mkdtempSync(join(directory, 'pipe-')), 'pipe');
  readonly #reader: number;
  readonly fd: number;
  #text = '';

  constructor() {
    execFileSync('mkfifo', [this.#path]);
    this.#reader = openSync(this.#path, constants.O_RDONLY | constants.O_NONBLOCK);
    this.fd = openSync(this.#path, 'w');
  }

  get isBlocking(): boolean {
    const [, flags] = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${this.fd}`, 'utf8'))!;
    return (Number.parseInt(flags!, 8) & constants.O_NONBLOCK) === 0;
  }

  fill(): void {
    const filler = openSync(this.#path, constants.O_WRONLY | constants.O_NONBLOCK);
    expect(() => {
      for (let pages = 0; pages < 1_024; pages++) writeSync(filler, Buffer.alloc(4_096));
    }).toThrow('EAGAIN');
    closeSync(filler);
  }

  /** Reads until the text includes `expected`, and returns all of it. */
  read(expected: string): Promise<string> {
    const bytes = Buffer.alloc(1 << 20);
    return waitFor(expected, 60_000, async () => {
      try {
        this.#text += bytes.toString('utf8', 0, readSync(this.#reader, bytes));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      }
      return this.#text.includes(expected) ? this.#text : undefined;
    });
  }

  closeReader(): void {
    closeSync(this.#reader);
  }
}

function kvctl(args: readonly string[], stdout: Pipe, stderr: Pipe = stdout) {
  const words = [kvctlProgram, '--endpoints', cluster.endpoints[0]!, ...args];
  const child = spawn(process.execPath, words, { stdio: ['ignore', stdout.fd, stderr.fd] });
  const exited = once(child, 'exit').then(([code]) => code);
  onTestFinished(() => void child.kill('SIGKILL'));
  return { exited };
}

/** Resolves once the lease of the first leased key under the prefix has been renewed. */
async function renewal(prefix: string): Promise<number> {
  const leased = async () => (await client.kv.get(prefix, { prefix: true })).kvs.find(({ lease }) => lease !== 0n);
  const { lease } = await waitFor('a leased key', 60_000, leased);
  let lowest = Number.POSITIVE_INFINITY;
  return waitFor('a renewal', 60_000, async () => {
    const { ttl } = await client.lease.timeToLive(lease);
    lowest = Math.min(lowest, ttl);
    return ttl > lowest || ttl < 0 ? ttl : undefined;
  });
}

const needsPipes = process.platform === 'linux' ? needs('mkfifo') : needs('Linux', false);

describe('the output of kvctl', { ...needsPipes, timeout: 180_000 }, () => {
  test.each([
    ['lock', ['lock', 'warned', '--', 'sh', '-c', 'sleep 1000 &'], 'stderr', 'holding the lock until'],
    ['lock without a command', ['lock', 'held'], 'stdout', 'held/'],
    ['elect', ['elect', 'election', 'candidate'], 'stdout', 'candidate'],
    ['standby run', ['standby', 'run', 'missing', '--', '/missing'], 'stderr', 'not found'],
  ] as const)('%s leaves both pipes blocking', async (_name, args, stream, text) => {
    const pipes = { stdout: new Pipe(), stderr: new Pipe() };
    kvctl(args, pipes.stdout, pipes.stderr);
    await pipes[stream].read(text);
    expect([pipes.stdout.isBlocking, pipes.stderr.isBlocking]).toEqual([true, true]);
  });

  test('watch prints an event before its command runs, and its error after that', async () => {
    const pipe = new Pipe();
    const { header } = await client.kv.put('watched', 'v'.repeat(100_000));
    kvctl(['watch', 'watched', `--rev=${header.revision}`, '--', 'sh', '-c', 'echo ran; exit 1'], pipe);
    expect(await pipe.read('error')).toMatch(/^PUT\nwatched\nv{100000}\nran\ncommand /);
  });

  test('standby run starts its program and renews its lease while the pipe is full', async () => {
    const pipe = new Pipe();
    pipe.fill();
    const put = [process.execPath, kvctlProgram, '--endpoints', cluster.endpoints[0]!, 'put', 'started', 'yes'];
    kvctl(['standby', 'run', 'full', '--', 'sh', '-c', '"$@" >/dev/null 2>&1; exec sleep 1000', 'sh', ...put], pipe);
    await waitFor('the program', 60_000, () => client.text.get('started'));
    expect(await renewal('standby/full/')).toBeGreaterThan(0);
    expect(await pipe.read('active')).toContain('standby full: ');
  });

  test('a warning to a closed pipe is dropped, and output to one exits with 141', async () => {
    const pipe = new Pipe();
    pipe.closeReader();
    expect(await kvctl(['lock', 'closed', '--', 'sh', '-c', 'sleep 2 &'], pipe).exited).toBe(0);
    expect(await kvctl(['put', 'closed', 'yes'], pipe).exited).toBe(141);
  });
});
