/**
 * The interface to the process, for input, output and the environment: `main.ts` gives the real
 * one, tests their own.
 */
import { type Clock, sleep } from '@quorate/base';
import type { TlsOptions } from '@quorate/client';
import type { OpenChannel } from '@quorate/client/internal';
import type { ChildEnd } from '@quorate/standby/runner';
import { ProgressLine } from './progress.ts';
import { type ByteString, fromBytes, fromText, toBytes } from './text/bytes.ts';

/** A program that was started, with kvctl's own output and no input. */
export interface Child {
  /** Resolves when it is gone, or could not be started. */
  readonly ended: Promise<ChildEnd>;
  /** Does nothing when it is gone. */
  signal(name: Interrupt): void;
}

/** The signals that ask kvctl to come to an end. */
export type Interrupt = 'SIGINT' | 'SIGTERM';

/** Target of an SRV record. */
export interface SrvRecord {
  /** A host name. */
  readonly name: string;
  readonly port: number;
}

/** The world of one run. */
export interface Io {
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdin: AsyncIterable<Uint8Array>;
  /** `done` is called when the bytes were taken. */
  readonly stdout: {
    write(bytes: Uint8Array, done?: (error?: Error | null) => void): unknown;
    readonly isTTY?: boolean;
  };
  readonly stderr: { write(bytes: Uint8Array): unknown };
  readonly clock: Clock;
  /** Throws what node:fs throws. */
  readonly readFile: (path: string) => Buffer;
  /**
   * Starts a program with kvctl's environment and `env`; `words` are its name and arguments, at
   * least one.
   */
  readonly spawn: (words: readonly string[], env: Readonly<Record<string, string>>) => Child;
  /**
   * From now on these signals do not end the process but call `fn`, until the returned function is
   * called.
   */
  readonly onInterrupt: (fn: (signal: Interrupt) => void) => () => void;
  /** The body of an HTTP answer with status 200; rejects otherwise. */
  readonly fetchText: (url: string, tls: TlsOptions | undefined) => Promise<string>;
  /** Records of a name in DNS; rejects as node:dns does. */
  readonly resolveSrv: (name: string) => Promise<readonly SrvRecord[]>;
  /** Reads a line from the terminal without echo; undefined without a terminal. */
  readonly readHidden?: (() => Promise<ByteString>) | undefined;
  /** Whether stderr is a terminal. */
  readonly isTerminal?: boolean;
  /** Width for help texts. */
  readonly columns: number;
  /** Of kvctl itself. */
  readonly version: string;
  /** Instead of the network. */
  readonly transport?: OpenChannel;
}

/** Output and input in byte strings. */
export class Terminal {
  readonly io: Io;
  /** Only on a terminal. */
  readonly progress: ProgressLine | undefined;
  #input: AsyncIterator<Uint8Array> | undefined;
  #buffered = '';
  #ended = false;

  constructor(io: Io) {
    this.io = io;
    if (io.isTerminal === true) this.progress = new ProgressLine(io.clock, (text) => io.stderr.write(toBytes(text)));
  }

  out(text: ByteString): void {
    this.progress?.clear();
    if (text !== '') this.io.stdout.write(toBytes(text));
  }

  /**
   * Resolves when the reader has taken them: what is long must not wait for it in memory. A reader
   * that leaves ends the process, quietly where it may have seen enough; these bytes are of use
   * only together.
   */
  async outBytes(bytes: Uint8Array): Promise<void> {
    await new Promise<void>((resolve) => {
      this.io.stdout.write(bytes, (error) => {
        if (error) this.err(`Error: the output is incomplete (${fromText(error.message)})\n`);
        resolve();
      });
    });
  }

  err(text: ByteString): void {
    this.progress?.clear();
    if (text !== '') this.io.stderr.write(toBytes(text));
  }

  /**
   * The next line of stdin with its newline, without a byte-order mark; undefined at the end, also
   * when the last line has none.
   */
  async readLine(): Promise<ByteString | undefined> {
    for (;;) {
      const end = this.#buffered.indexOf('\n');
      if (end >= 0) {
        const line = withoutMark(this.#buffered.slice(0, end + 1));
        this.#buffered = this.#buffered.slice(end + 1);
        return line;
      }
      if (!(await this.#fill())) return undefined;
    }
  }

  /** Everything left on stdin. */
  async readAll(): Promise<ByteString> {
    while (await this.#fill());
    const rest = this.#buffered;
    this.#buffered = '';
    return rest;
  }

  /** A line that is a secret, without its newline. */
  async readSecret(prompt: ByteString): Promise<ByteString> {
    this.out(prompt);
    const secret = await (this.io.readHidden?.() ?? this.#lastLine());
    this.out('\n');
    return secret.replace(/\r?\n$/, '');
  }

  async pause(ms: number): Promise<void> {
    await sleep(this.io.clock, ms);
  }

  async #lastLine(): Promise<ByteString> {
    return (await this.readLine()) ?? (await this.readAll());
  }

  async #fill(): Promise<boolean> {
    if (this.#ended) return false;
    this.#input ??= this.io.stdin[Symbol.asyncIterator]();
    const { value, done } = await this.#input.next();
    if (done === true) this.#ended = true;
    else this.#buffered += fromBytes(value);
    return done !== true;
  }
}

/** Editors on Windows put it before the first line. */
export const byteOrderMark: Buffer = Buffer.from([0xef, 0xbb, 0xbf]);

function withoutMark(text: ByteString): ByteString {
  return text.startsWith(fromBytes(byteOrderMark)) ? text.slice(byteOrderMark.length) : text;
}
