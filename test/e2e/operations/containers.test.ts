/**
 * Runs kvd as in a container: as PID 1, in its own network namespace, on a shared volume.
 * Namespaces need root.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { optional } from '@quorate/base/testing';
import { acquireDataDir, nodeClock } from '@quorate/runtime';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { root } from '../../support/root.ts';
import { waitFor } from '../../support/servers/kvd-process.ts';

const namespaces = ['--net', '--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
const canRun = spawnSync('unshare', [...namespaces, 'ip', 'link', 'set', 'lo', 'up']).status === 0;

let volume: string;
beforeEach(() => {
  volume = mkdtempSync(join(tmpdir(), 'kvd-volume-'));
});
afterEach(() => rmSync(volume, { recursive: true, force: true }));

/** Runs a bash command line in a container. With `exec`, its program becomes PID 1. */
function inContainer(line: string, args: readonly string[]): ChildProcess {
  const shell = ['bash', '--norc', '-c', `ip link set lo up; ${line}`, process.execPath, ...args];
  return spawn('unshare', [...namespaces, ...shell], { cwd: root });
}

/** Runs a member and writes to it from `start` to `stop`; `list` prints all keys. */
const keeper = `
  import { createInterface } from 'node:readline';
  import { open } from 'quorate';
  const [name, dataDir] = process.argv.slice(1);
  let isRunning = true;
  let count = 0;
  async function openWhenFree() {
    try {
      return await open({ dataDir, tuning: { heartbeatMs: 10, electionMs: 100 } });
    } catch (error) {
      if (!error.message.includes('in use')) throw error;
      return openWhenFree();
    }
  }
  createInterface({ input: process.stdin }).on('line', async (command) => {
    isRunning = command === 'start';
    if (command === 'stop') return;
    const db = await openWhenFree();
    while (isRunning) {
      const key = name + count++;
      const { header } = await db.kv.put(key, '');
      console.log('acked ' + key + ' ' + header.revision);
    }
    if (command === 'list') {
      const { kvs } = await db.kv.get('', { fromKey: true });
      for (const { key, modRevision } of kvs) console.log('stored ' + key + ' ' + modRevision);
      console.log('listed');
    }
    await db.close();
  });
`;

class Container {
  readonly lines: string[] = [];
  readonly #child: ChildProcess;

  constructor(name: string) {
    this.#child = inContainer('exec "$0" "$@"', ['--input-type=module', '-e', keeper, name, volume]);
    createInterface({ input: this.#child.stdout! }).on('line', (line) => this.lines.push(line));
  }

  send(command: string): void {
    this.#child.stdin!.write(`${command}\n`);
  }

  /** Resolves when it has printed this many more lines. */
  async says(count: number): Promise<void> {
    const until = this.lines.length + count;
    await waitFor('lines of a container', 60_000, async () => (this.lines.length >= until ? true : undefined));
  }

  async kill(): Promise<void> {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    this.#child.kill('SIGKILL');
    await once(this.#child, 'close');
  }
}

test(
  'twenty rolling updates and a crash on one volume lose no acknowledged write',
  optional('unshare, ip and bash as root', canRun),
  async () => {
    const [a, b] = [new Container('a'), new Container('b')];
    try {
      a.send('start');
      await a.says(1);
      for (let update = 0; update < 20; update++) {
        const [last, next] = update % 2 === 0 ? [a, b] : [b, a];
        next.send('start');
        await last.says(10);
        last.send('stop');
        await next.says(1);
      }
      await a.kill();
      b.send('list');
      await waitFor('the list', 60_000, async () => (b.lines.includes('listed') ? true : undefined));
    } finally {
      await a.kill();
      await b.kill();
    }
    const writes = (kind: string): string[] =>
      [...a.lines, ...b.lines].filter((line) => line.startsWith(kind)).map((line) => line.slice(kind.length));
    const stored = new Set(writes('stored '));
    const acked = writes('acked ');
    expect(acked.length).toBeGreaterThanOrEqual(200);
    expect(acked.filter((write) => !stored.has(write))).toEqual([]);
  },
);

/**
 * Returns the exit code and last log line of a kvd running as PID 1. `observed` receives its output so
 * far and its PID outside the namespace.
 */
async function logTail(
  setUp: string,
  flags: readonly string[],
  observed: (text: string, pid: number) => void = () => {},
): Promise<[number | null, string]> {
  const quick = ['dist/bin/kvd.cjs', '--heartbeat-interval', '10', '--election-timeout', '100'];
  const child = inContainer(`${setUp} exec "$0" "$@"`, [...quick, ...flags]);
  let text = '';
  for (const stream of [child.stdout!, child.stderr!]) {
    stream.on('data', (chunk: Buffer) => {
      text += String(chunk);
      observed(text, Number.parseInt(readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8'), 10));
    });
  }
  const [code] = (await once(child, 'close')) as [number | null];
  return [code, text.trim().split('\n').at(-1)!];
}

test(
  'as PID 1, kvd exits with the documented codes and logs the reason last',
  optional('unshare, ip and bash as root', canRun),
  async () => {
    const segment = join(volume, 'corrupt', 'wal', `${'1'.padStart(16, '0')}-${'1'.padStart(16, '0')}.wal`);
    mkdirSync(dirname(segment), { recursive: true });
    writeFileSync(segment, 'no segment'.repeat(1_000));
    const owned = await acquireDataDir(join(volume, 'owned'), nodeClock);
    const on = (options: string): string => `mount -t tmpfs -o ${options} tmpfs ${volume};`;
    // Only once, because the process may have exited by the time its last lines arrive.
    let isStopped = false;
    const outcomes = await Promise.all([
      logTail('', ['--data-dir', owned.path], (text, pid) => {
        if (isStopped) return;
        isStopped = text.includes('ready to serve');
        if (isStopped) process.kill(pid, 'SIGTERM');
        else if (text.includes('locked by another process; waiting')) void owned.release();
      }),
      logTail(on('ro'), ['--data-dir', join(volume, 'a', 'b')]),
      logTail('', ['--heartbeat-interval', 'soon']),
      logTail('', ['--data-dir', join(volume, 'corrupt')]),
      logTail(on('size=1m'), ['--data-dir', join(volume, 'a')]),
    ]);
    expect(outcomes).toEqual([
      [0, expect.stringContaining('stopped')],
      [1, expect.stringContaining('read-only file system')],
      [2, expect.any(String)],
      [3, expect.stringContaining('not a segment')],
      [137, expect.stringContaining('no space left on device')],
    ]);
  },
);
