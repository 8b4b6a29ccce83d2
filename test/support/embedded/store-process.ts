/** A process that opens a data directory with a given build of the library, and increments a counter on request. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import type { OpenOptions } from 'quorate';
import { onTestFinished } from 'vitest';

const program = `
const { open } = await import(process.argv[1]);
try {
  const db = await open(JSON.parse(process.argv[2]));
  console.log(db.isOwner ? 'owner' : 'attached');
  for await (const _ of (await import('node:readline')).createInterface({ input: process.stdin })) {
    const count = await db.json.update('count', (count = 0) => count + 1);
    console.log(db.isOwner ? 'owner' : 'attached', String(count));
  }
  await db.close();
} catch (error) {
  console.log(error.message);
  process.exit(1);
}`;

export class StoreProcess {
  /** Resolves to `owner`, `attached`, or the message of the error. */
  readonly opened: Promise<string>;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  readonly #closed: Promise<unknown>;

  /** `library` is the path of the main entry point. The process is killed when the test ends. */
  constructor(library: string, options: OpenOptions) {
    const args = ['--input-type=module', '-e', program, pathToFileURL(library).href, JSON.stringify(options)];
    this.#child = spawn(process.execPath, args);
    this.#child.stderr.resume();
    this.#closed = once(this.#child, 'close');
    this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
    this.opened = this.#read();
    onTestFinished(() => this.kill());
  }

  /** Resolves to the role and the new count, such as `owner 3`, or to the message of the error. */
  increment(): Promise<string> {
    this.#child.stdin.write('\n');
    return this.#read();
  }

  async close(): Promise<void> {
    this.#child.stdin.end();
    await this.#closed;
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#closed;
  }

  async #read(): Promise<string> {
    return (await this.#lines.next()).value ?? 'exited';
  }
}
