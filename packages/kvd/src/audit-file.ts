/** Writes the audit log in batches, and reports every line that could not be written. */
import type { Clock, Counter, Logger, Meter, Problems, Timer } from '@quorate/base';
import { LogFile } from './log-file.ts';

export interface AuditFileOptions {
  /** File path, or `-` for standard output. */
  readonly path: string;
  /** Size in bytes at which the file is rotated. 0 disables rotation. */
  readonly sizeMax: number;
  /** Number of rotated files to retain. 0 retains all. */
  readonly filesMax: number;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly meter: Meter;
  readonly problems: Problems;
}

/** Maximum time a line is buffered, which bounds what a crash can lose. */
const batchMs = 100;
const batchLength = 256 * 1024;

export class AuditFile {
  readonly #options: AuditFileOptions;
  readonly #file: LogFile;
  readonly #lostTotal: Counter;
  /** Batches and lines lost since the last successful write. */
  #lost = { batches: 0, lines: 0 };
  #lines = '';
  #timer: Timer | undefined;

  /** Throws the node:fs error if the file cannot be opened. */
  constructor(options: AuditFileOptions) {
    const { path, sizeMax, filesMax, clock, logger, meter } = options;
    this.#options = options;
    this.#file = new LogFile({
      output: path === '-' ? 'stdout' : path,
      rotation: { sizeBytesMax: sizeMax, filesMax, ageMsMax: 0, isLocalTime: false, isCompressed: false },
      clock,
      warn: (message, fields) => logger.warn(message, fields),
      onDropped: (unwritten, error) => this.#onDropped(unwritten, error),
    });
    this.#lostTotal = meter.counter({
      name: 'quorate_audit_lines_lost_total',
      help: 'Audit log lines that could not be written.',
    });
  }

  write(line: string): void {
    this.#lines += line;
    if (this.#lines.length >= batchLength) this.flush();
    else this.#timer ??= this.#options.clock.after(batchMs, () => this.flush());
  }

  /** Writes the buffered lines. */
  flush(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    if (this.#lines === '') return;
    const { batches } = this.#lost;
    this.#file.write(this.#lines);
    this.#lines = '';
    if (this.#lost.batches === batches) this.#onWritten();
  }

  #onDropped(unwritten: Buffer, error: Error): void {
    const { path, problems } = this.#options;
    const lines = unwritten.toString('latin1').split('\n').length - 1;
    this.#lostTotal.add(lines);
    this.#lost.batches++;
    this.#lost.lines += lines;
    problems.report('audit', {
      level: 'error',
      message: 'cannot write the audit log; requests are served without being audited',
      facts: { path, error: error.message, lines: this.#lost.lines },
    });
  }

  #onWritten(): void {
    const { logger, path, problems } = this.#options;
    problems.report('audit', undefined);
    if (this.#lost.batches === 0) return;
    logger.error('audit log lines were lost', { path, ...this.#lost });
    this.#lost = { batches: 0, lines: 0 };
  }
}
