/** Runs the programs under examples/ against the installed package and checks their output. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'vitest';
import { freePorts } from '../ports.ts';
import { waitFor } from '../servers/kvd-process.ts';

const run = promisify(execFile);

export interface ExampleStage {
  /** The directory that contains the programs and the installed package. */
  readonly folder: string;
  /** Client endpoint of a running member. */
  readonly endpoint: string;
  kvctl(...args: string[]): Promise<string>;
}

/** A long-running example program. */
class Running {
  readonly #process: ChildProcess;
  output = '';

  constructor({ folder, endpoint, env: own }: ExampleStage & { readonly env?: NodeJS.ProcessEnv }, ...args: string[]) {
    const env = { ...process.env, ENDPOINTS: endpoint, PORT: '0', ...own };
    this.#process = spawn(process.execPath, args, { cwd: folder, env });
    for (const stream of [this.#process.stdout, this.#process.stderr]) {
      stream?.on('data', (bytes) => {
        this.output += bytes;
      });
    }
  }

  prints(pattern: RegExp): Promise<RegExpExecArray> {
    return waitFor(`${pattern} in "${this.output}"`, 60_000, async () => pattern.exec(this.output) ?? undefined);
  }

  async end(signal: NodeJS.Signals = 'SIGTERM'): Promise<number | null> {
    const exit = once(this.#process, 'exit');
    this.#process.kill(signal);
    return (await exit)[0];
  }
}

async function printed({ folder, endpoint }: ExampleStage, ...args: string[]): Promise<string> {
  const env = { ...process.env, ENDPOINTS: endpoint };
  return (await run(process.execPath, args, { cwd: folder, env })).stdout;
}

export const exampleChecks: Readonly<Record<string, (stage: ExampleStage) => Promise<void>>> = {
  'config-service.mjs': async (stage) => {
    const service = new Running(stage, 'config-service.mjs');
    const [, port] = await service.prints(/serving on port (\d+)/);
    const respond = async (): Promise<string> => (await fetch(`http://127.0.0.1:${port}`)).text();
    expect(await respond()).toBe('Hello\n');
    await stage.kvctl('put', 'config/greeting', '"Good morning"');
    await service.prints(/config\/greeting is "Good morning"/);
    expect(await respond()).toBe('Good morning\n');
    expect(await service.end()).toBe(0);
  },
  'embedded-service.mjs': async (stage) => {
    writeFileSync(join(stage.folder, 'peer-secret'), randomBytes(32).toString('base64'));
    const peers = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`).join();
    const copies = ['a', 'b', 'c'].map(
      (name) => new Running({ ...stage, env: { PEERS: peers } }, 'embedded-service.mjs', name),
    );
    const ports = await Promise.all(copies.map(async (copy) => (await copy.prints(/serving on port (\d+)/))[1]));
    await fetch(`http://127.0.0.1:${ports[0]}`, { method: 'PUT', body: '"Good morning"' });
    await waitFor('the greeting on the third replica', 60_000, async () => {
      const response = await (await fetch(`http://127.0.0.1:${ports[2]}`)).text();
      return response === 'Good morning from c\n' ? true : undefined;
    });
    const isActive = ({ output }: Running): boolean => output.includes('writes the reports');
    const first = await waitFor('a replica that writes the reports', 60_000, async () => copies.find(isActive));
    const others = copies.filter((copy) => copy !== first);
    expect(others.some(isActive)).toBe(false);
    expect(await first.end()).toBe(0);
    await waitFor('another replica that writes the reports', 60_000, async () => others.find(isActive));
    // The last replica must exit cleanly even though it has no quorum.
    expect(await Promise.all(others.map((copy) => copy.end()))).toEqual([0, 0]);
  },
  'scheduler.mjs': async (stage) => {
    const everySecond = { CRON: '* * * * * *' };
    const first = new Running({ ...stage, env: everySecond }, 'scheduler.mjs');
    await first.prints(/^report of /m);
    const second = new Running({ ...stage, env: everySecond }, 'scheduler.mjs');
    expect(await first.end()).toBe(0);
    await second.prints(/^report of /m);
    expect(await second.end()).toBe(0);
    const reports = `${first.output}${second.output}`.trimEnd().split('\n');
    expect(new Set(reports).size).toBe(reports.length);
  },
  'job-queue.mjs': async (stage) => {
    await printed(stage, 'job-queue.mjs', 'add', '{"job":1}');
    const worker = new Running(stage, 'job-queue.mjs', 'work');
    await worker.prints(/done {"job":1}/);
    await printed(stage, 'job-queue.mjs', 'add', '{"job":2}');
    await worker.prints(/done {"job":2}/);
    expect(await worker.end()).toBe(0);
    expect(await stage.kvctl('get', 'queue/mails/', '--prefix')).toBe('');
  },
  'rate-limiter.mjs': async (stage) => {
    const minute = (): number => Math.floor(Date.now() / 60_000);
    const first = minute();
    const responses = await Promise.all(Array.from({ length: 7 }, () => printed(stage, 'rate-limiter.mjs', 'ada')));
    const allowed = responses.filter((response) => response === 'allowed\n').length;
    // If a new minute starts, five more requests are allowed.
    expect(allowed).toBeGreaterThanOrEqual(5);
    if (minute() === first) expect(allowed).toBe(5);
  },
  'feature-flags.mjs': async (stage) => {
    expect(await printed(stage, 'feature-flags.mjs', 'new-search', 'ada')).toBe('new-search is off for ada\n');
    await stage.kvctl('put', 'flag/new-search', '{"percent":100}');
    expect(await printed(stage, 'feature-flags.mjs', 'new-search', 'ada')).toBe('new-search is on for ada\n');
  },
  'counter.test.mjs': async (stage) => {
    expect(await printed(stage, '--test', 'counter.test.mjs')).toMatch(/pass 2\b/);
  },
};
