/**
 * A log output that follows its path: it reopens the file after an external rotation or deletion,
 * and optionally rotates it by size. Rotated files are named as by etcd and the Kubernetes API
 * server: `audit-2026-01-02T03-04-05.678.log`.
 */
import {
  type BigIntStats,
  createReadStream,
  createWriteStream,
  existsSync,
  fstatSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { basename, dirname, extname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import type { Clock, Logger } from '@quorate/base';
import { FileSink, type FileSinkOptions, type LogSink } from './log-sink.ts';

/** Size-based rotation. A limit of 0 means no limit. */
export interface Rotation {
  readonly sizeBytesMax: number;
  /** Number of rotated files to retain. */
  readonly filesMax: number;
  /** Age at which a rotated file is deleted. */
  readonly ageMsMax: number;
  /** Whether file names use local time instead of UTC. */
  readonly isLocalTime: boolean;
  readonly isCompressed: boolean;
}

export interface LogFileOptions extends FileSinkOptions {
  readonly rotation: Rotation | undefined;
  readonly clock: Pick<Clock, 'nowMs' | 'wallMs'>;
  /** Logs a warning. It may write to this same file. */
  readonly warn: Logger['warn'];
}

/** Delay before retrying a failed rotation. */
const retryMs = 60_000;
const timePattern = /^-(\d{4}-\d\d-\d\dT\d\d)-(\d\d)-(\d\d\.\d{3})$/;

export function isStandardStream(output: string): boolean {
  return output === 'stdout' || output === 'stderr';
}

export class LogFile implements LogSink {
  readonly #options: LogFileOptions;
  #sink: FileSink;
  #hasReopenFailed = false;
  #rotateNotBeforeMs = 0;
  /** The compression in progress, which the next one waits for. */
  #compressing: Promise<void> = Promise.resolve();

  /** Throws the node:fs error if the file cannot be opened. */
  constructor(options: LogFileOptions) {
    this.#options = options;
    this.#sink = new FileSink(options);
  }

  write(text: string): void {
    if (isStandardStream(this.#options.output)) {
      this.#sink.write(text);
      return;
    }
    const error = this.#followPath();
    // Writes to a deleted file succeed, but can never be read.
    if (error !== undefined && this.#stat()?.nlink === 0n) this.#options.onDropped?.(Buffer.from(text), error);
    else this.#sink.write(text);
    if (error === undefined) this.#rotateIfFull();
  }

  /** Deletes expired rotated files immediately, and resolves when the rest are compressed. */
  cleanUp(): Promise<void> {
    const { output, rotation, warn } = this.#options;
    if (rotation === undefined || isStandardStream(output)) return Promise.resolve();
    const onError = (error: unknown): void =>
      warn('cannot clean up rotated log files', { path: output, error: (error as Error).message });
    try {
      this.#removeExpired(rotation);
    } catch (error) {
      onError(error);
    }
    if (rotation.isCompressed)
      this.#compressing = this.#compressing.then(() => this.#compress(rotation)).catch(onError);
    return this.#compressing;
  }

  /** Reopens the path if it no longer names the open file. Returns the error if that fails. */
  #followPath(): Error | undefined {
    const { output, warn } = this.#options;
    try {
      const [open, named] = [this.#stat(), statSync(output, { bigint: true, throwIfNoEntry: false })];
      if (named === undefined || named.ino !== open?.ino || named.dev !== open.dev) this.#reopen();
      this.#hasReopenFailed = false;
      return undefined;
    } catch (error) {
      const isFirst = !this.#hasReopenFailed;
      this.#hasReopenFailed = true;
      if (isFirst) warn('cannot reopen a log file', { path: output, error: (error as Error).message });
      return error as Error;
    }
  }

  /** Returns undefined if the descriptor is unusable, such as a stale NFS handle. */
  #stat(): BigIntStats | undefined {
    try {
      return fstatSync(this.#sink.fd, { bigint: true });
    } catch {
      return undefined;
    }
  }

  #reopen(): void {
    const previous = this.#sink;
    this.#sink = new FileSink(this.#options);
    previous.close();
  }

  #rotateIfFull(): void {
    const { clock, output, rotation, warn } = this.#options;
    if (rotation === undefined || rotation.sizeBytesMax === 0 || clock.nowMs() < this.#rotateNotBeforeMs) return;
    const file = this.#stat();
    // Pipes and devices are never rotated, because their reader would not follow.
    if (file === undefined || !file.isFile() || file.size < rotation.sizeBytesMax) return;
    const now = new Date(clock.wallMs());
    const offsetMs = rotation.isLocalTime ? now.getTimezoneOffset() * 60_000 : 0;
    const time = new Date(now.getTime() - offsetMs).toISOString().replaceAll(':', '-').replace('Z', '');
    const target = join(dirname(output), `${basename(output, extname(output))}-${time}${extname(output)}`);
    try {
      if (existsSync(target)) throw new Error(`${target} already exists`);
      renameSync(output, target);
      this.#reopen();
    } catch (error) {
      this.#rotateNotBeforeMs = clock.nowMs() + retryMs;
      warn('cannot rotate a log file', { path: output, error: (error as Error).message });
      return;
    }
    void this.cleanUp();
  }

  #removeExpired(rotation: Rotation): void {
    const { filesMax, ageMsMax } = rotation;
    const nowMs = this.#options.clock.wallMs();
    for (const [i, { path, timeMs }] of this.#rotatedFiles(rotation).entries()) {
      const isExpired = (filesMax > 0 && i >= filesMax) || (ageMsMax > 0 && nowMs - timeMs > ageMsMax);
      if (isExpired) for (const one of [path, `${path}.gz`]) rmSync(one, { force: true });
    }
  }

  async #compress(rotation: Rotation): Promise<void> {
    for (const { path } of this.#rotatedFiles(rotation)) {
      if (!existsSync(path)) continue;
      // The original is deleted last, so an interrupted compression is redone at the next startup.
      await pipeline(createReadStream(path), createGzip(), createWriteStream(`${path}.gz`, { mode: 0o600 }));
      rmSync(path, { force: true });
    }
  }

  /** Lists the rotated files, newest first. Paths omit any `.gz` suffix. */
  #rotatedFiles({ isLocalTime }: Rotation): { readonly path: string; readonly timeMs: number }[] {
    const { output } = this.#options;
    const extension = extname(output);
    const stem = basename(output, extension);
    const names = new Set(readdirSync(dirname(output)).map((name) => name.replace(/\.gz$/, '')));
    const files = [...names].flatMap((name) => {
      if (!name.startsWith(stem) || !name.endsWith(extension)) return [];
      const parts = timePattern.exec(name.slice(stem.length, name.length - extension.length));
      const timeMs = parts === null ? Number.NaN : Date.parse(parts.slice(1).join(':') + (isLocalTime ? '' : 'Z'));
      return Number.isNaN(timeMs) ? [] : [{ path: join(dirname(output), name), timeMs }];
    });
    return files.sort((a, b) => b.timeMs - a.timeMs);
  }
}
