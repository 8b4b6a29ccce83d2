/**
 * The format of the log: one JSON object per line with the keys that etcd writes, or the same in
 * columns for people. Written synchronously, so that the last words of a dying process are not
 * lost.
 */
import { type Facts, formatId, type Logger } from '@quorate/base';
import { nodeClock } from '@quorate/runtime';
import type { LogConfig } from './config.ts';
import { type LogLevel, logLevels } from './flags/flag-table.ts';
import { FlagError } from './flags/parse.ts';
import { isStandardStream, LogFile, type LogFileOptions } from './log-file.ts';
import type { LogSink } from './log-sink.ts';

/**
 * A logger that writes as configured; files are appended to, mode 0600. `isStderrTorn`: whether
 * something else may have left a line on standard error without an end. Throws FlagError when an
 * output cannot be opened.
 */
export function openLog(config: LogConfig, isStderrTorn?: () => boolean): Logger {
  const sinks = config.outputs.map((output) => {
    const onResumed = (lines: number): void =>
      logger.warn('log lines were lost: the log output cannot be written', { output, lines });
    return openSink({
      output,
      rotation: config.rotation,
      clock: nodeClock,
      warn: (message, facts) => logger.warn(message, facts),
      onResumed,
      ...(output === 'stderr' && isStderrTorn ? { mayBeTorn: isStderrTorn } : {}),
    });
  });
  const all: LogSink = {
    write: (line) => {
      for (const sink of sinks) sink.write(line);
    },
  };
  const logger = logTo(all, config);
  if (config.rotation !== undefined && config.outputs.every(isStandardStream)) {
    logger.warn('--enable-log-rotation has no effect without a file in --log-outputs');
  }
  for (const sink of sinks) void sink.cleanUp();
  return logger;
}

/** A logger on one sink. */
export function logTo(sink: LogSink, { level, format }: Pick<LogConfig, 'level' | 'format'>): Logger {
  const destination: LogSink = format === 'json' ? sink : { write: (line) => sink.write(columns(line)) };
  return new JsonLogger(destination, logLevels.indexOf(level));
}

class JsonLogger implements Logger {
  readonly #sink: LogSink;
  /** Place in {@link logLevels}. */
  readonly #levelMin: number;
  /** Facts that every line has, as JSON. */
  readonly #context: string;

  constructor(sink: LogSink, levelMin: number, context = '') {
    this.#sink = sink;
    this.#levelMin = levelMin;
    this.#context = context;
  }

  debug(message: string, facts?: Facts): void {
    this.#write('debug', message, facts);
  }
  info(message: string, facts?: Facts): void {
    this.#write('info', message, facts);
  }
  warn(message: string, facts?: Facts): void {
    this.#write('warn', message, facts);
  }
  error(message: string, facts?: Facts): void {
    this.#write('error', message, facts);
  }
  with(facts: Facts): Logger {
    return new JsonLogger(this.#sink, this.#levelMin, this.#context + fieldsOf(facts));
  }

  #write(level: LogLevel, message: string, facts: Facts = {}): void {
    if (logLevels.indexOf(level) < this.#levelMin) return;
    const [time, fields] = [new Date().toISOString(), this.#context + fieldsOf(facts)];
    this.#sink.write(`{"level":"${level}","ts":"${time}"${fields},"msg":${toJson(message)}}\n`);
  }
}

/** `,"leader":"ff","term":7`. Ids are the only bigints, and are printed in hex as etcd does. */
function fieldsOf(facts: Facts): string {
  let text = '';
  for (const [name, value] of Object.entries(facts)) {
    if (value === undefined) continue;
    text += `,${toJson(name)}:${toJson(typeof value === 'bigint' ? formatId(value) : value)}`;
  }
  return text;
}

/**
 * Without control characters: JSON.stringify leaves those that some terminals obey, DEL to U+009F.
 */
function toJson(value: unknown): string {
  const escaped = (character: string): string => `\\u00${character.charCodeAt(0).toString(16)}`;
  return JSON.stringify(value).replace(/[\u007f-\u009f]/g, escaped);
}

function openSink(options: LogFileOptions): LogFile {
  try {
    return new LogFile(options);
  } catch (error) {
    throw new FlagError(`cannot write the log (--log-outputs): ${(error as Error).message}`, false);
  }
}

/** `2026-01-02T03:04:05.678Z  warn  slow fsync  {"durationMs":812}` */
function columns(line: string): string {
  const { level, ts, msg, ...facts } = JSON.parse(line) as Record<string, unknown>;
  const rest = Object.keys(facts).length === 0 ? '' : `\t${toJson(facts)}`;
  return `${ts}\t${level}\t${msg}${rest}\n`;
}
