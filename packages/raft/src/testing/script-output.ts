/**
 * Collects the output of script commands, with nested indentation and log lines filtered by level.
 */
import type { LogFields, Logger } from '@quorate/base';

const levels = { debug: 0, info: 1, warn: 2, error: 3, none: 4 } as const;
export type Level = keyof typeof levels;

export class ScriptOutput {
  level: Level = 'debug';
  #text = '';
  #indent = '';

  /** Prints whole lines. Nothing is printed at level none. */
  print(lines: string): void {
    if (this.level === 'none' || lines === '') return;
    const body = lines.endsWith('\n') ? lines.slice(0, -1) : lines;
    for (const line of body.split('\n')) this.#text += `${this.#indent}${line}\n`;
  }

  /** Prints a command's error, even at level none. */
  printError(message: string): void {
    this.#text += `${this.#indent}${message}\n`;
  }

  /** Runs `body` with its output indented one more level. */
  indented(body: () => void): void {
    const before = this.#indent;
    this.#indent += '  ';
    body();
    this.#indent = before;
  }

  /** The output since the last call; `ok` when there is none. */
  take(): string {
    const text = this.#text === '' ? 'ok\n' : this.#text;
    this.#text = '';
    return text;
  }

  /** Returns a logger whose lines are interleaved with the command output. */
  logger(): Logger {
    const log = (level: Level) => (message: string, fields?: LogFields) => {
      if (levels[level] >= levels[this.level]) this.print(`${level.toUpperCase()} ${message}${fieldsText(fields)}\n`);
    };
    const logger: Logger = {
      debug: log('debug'),
      info: log('info'),
      warn: log('warn'),
      error: log('error'),
      with: () => logger,
    };
    return logger;
  }
}

export function isLevel(text: string): text is Level {
  return text in levels;
}

/** Matches a log line. */
export const traceLine: RegExp = /^\s*(DEBUG|INFO|WARN|ERROR) /;

function fieldsText(fields: LogFields | undefined): string {
  if (fields === undefined) return '';
  return Object.entries(fields)
    .map(([name, value]) => ` ${name}=${value}`)
    .join('');
}
