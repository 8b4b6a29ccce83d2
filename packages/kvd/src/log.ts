/**
 * Formats log lines as JSON objects with etcd's keys, or as human-readable columns. Writes are
 * synchronous, so that the last lines before a crash are not lost.
 */
import { formatId, type LogFields, type Logger } from '@quorate/base';
import { nodeClock } from '@quorate/runtime';
import type { LogConfig } from './config.ts';
import { logLevels } from './flags/flag-table.ts';
import { FlagError } from './flags/parse.ts';
import { LogFile, type LogFileOptions } from './log-file.ts';
import type { LogSink } from './log-sink.ts';

/**
 * Creates the configured logger. Files are opened for appending, with mode 0600. `isStderrTorn`
 * reports whether another writer may have left an unterminated line on standard error. Throws
 * FlagError if an output cannot be opened.
 */
export function openLog(config: LogConfig, isStderrTorn?: () => boolean): Logger {
  const sinks = config.outputs.map((output) => {
    const onResumed = (lines: number): void =>
      logger.warn('log lines were lost: the log output cannot be written', { output, lines });
    return openSink({
      output,
      rotation: config.rotation,
      clock: nodeClock,
      warn: (message, fields) => logger.warn(message, fields),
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
  for (const sink of sinks) void sink.cleanUp();
  return logger;
}

/** Creates a logger that writes to one sink. */
export function logTo(sink: LogSink, { level, format }: Pick<LogConfig, 'level' | 'format'>): Logger {
  const destination: LogSink = format === 'json' ? sink : { write: (line) => sink.write(columns(line)) };
  return new JsonLogger(destination, logLevels.indexOf(level));
}

class JsonLogger implements Logger {
  readonly #sink: LogSink;
  /** Index of the minimum level in {@link logLevels}. */
  readonly #levelMin: number;
  /** Pre-serialized JSON fields that are added to every line. */
  readonly #context: string;

  constructor(sink: LogSink, levelMin: number, context = '') {
    this.#sink = sink;
    this.#levelMin = levelMin;
    this.#context = context;
  }

  debug(message: string, fields?: LogFields): void {
    this.#write('debug', message, fields);
  }
  info(message: string, fields?: LogFields): void {
    this.#write('info', message, fields);
  }
  warn(message: string, fields?: LogFields): void {
    this.#write('warn', message, fields);
  }
  error(message: string, fields?: LogFields): void {
    this.#write('error', message, fields);
  }
  with(fields: LogFields): Logger {
    return new JsonLogger(this.#sink, this.#levelMin, this.#context + fieldsOf(fields));
  }

  #write(level: 'debug' | 'info' | 'warn' | 'error', message: string, facts: LogFields = {}): void {
    if (logLevels.indexOf(level) < this.#levelMin) return;
    const [time, fields] = [new Date().toISOString(), this.#context + fieldsOf(facts)];
    const caller = toJson(callerOf(this[level]));
    this.#sink.write(`{"level":"${level}","ts":"${time}","caller":${caller}${fields},"msg":${toJson(message)}}\n`);
  }
}

/** Returns where the running `method` was called, in etcd's format: `directory/file:line`. */
function callerOf(method: Logger['info']): string {
  const trace = { stack: '' };
  const { stackTraceLimit } = Error;
  // An assignment would throw under `node --frozen-intrinsics`, where the trace keeps all frames.
  Reflect.set(Error, 'stackTraceLimit', 1);
  Error.captureStackTrace(trace, method);
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  const [, frame = ''] = trace.stack.split('\n', 2);
  const [, directory, location] = /[/\\]([^/\\]+)[/\\]([^/\\]+:\d+):\d+\)?$/.exec(frame) ?? [];
  return location === undefined ? 'unknown' : `${directory}/${location}`;
}

/**
 * Serializes fields as `,"leader":"ff","term":7`. Every bigint is an ID, and is printed in hex as
 * in etcd.
 */
function fieldsOf(fields: LogFields): string {
  let text = '';
  for (const [name, value] of Object.entries(fields)) {
    if (value === undefined) continue;
    text += `,${toJson(name)}:${toJson(typeof value === 'bigint' ? formatId(value) : value)}`;
  }
  return text;
}

/**
 * Serializes a value as JSON, and also escapes U+007F to U+009F. JSON.stringify leaves these
 * control characters as they are, and some terminals interpret them.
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

/**
 * Converts a JSON line to the console format: `2026-01-02T03:04:05.678Z warn slow fsync
 * {"durationMs":812}`.
 */
function columns(line: string): string {
  const { level, ts, caller: _, msg, ...fields } = JSON.parse(line) as Record<string, unknown>;
  const rest = Object.keys(fields).length === 0 ? '' : `\t${toJson(fields)}`;
  return `${ts}\t${level}\t${msg}${rest}\n`;
}
