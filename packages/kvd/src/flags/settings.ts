/**
 * Collects and validates the settings from one source: the command line, the environment or a
 * config file. Errors from all sources accumulate, so that they can be reported together.
 */
import { resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { flagName } from '@quorate/base';
import type { FlagSpec } from './flag-kinds.ts';
import { type FlagValues, flagTable, oldNames } from './flag-table.ts';
import { FlagValueError } from './go-values.ts';
import { checkIgnoredFlag, isBooleanIgnoredFlag, isIgnoredFlag } from './ignored-flags.ts';

/** Invalid settings. Each line of the message describes one error. */
export class FlagError extends Error {
  /** Whether this is a command-line syntax error, which prints the usage and exits with code 2. */
  readonly isUsage: boolean;

  constructor(message: string, isUsage: boolean) {
    super(message);
    this.name = 'FlagError';
    this.isUsage = isUsage;
  }
}

/** Returns whether a value starts or ends with a quote or whitespace, which is rarely intended. */
function hasStrayEdge(value: string): boolean {
  return /^[\s"'“”‘’]|[\s"'“”‘’]$/.test(value);
}

export class FlagErrors {
  readonly #messages: string[] = [];
  #isUsage = false;

  add(message: string, { isUsage = false }: { readonly isUsage?: boolean } = {}): void {
    this.#messages.push(message);
    this.#isUsage ||= isUsage;
  }

  get count(): number {
    return this.#messages.length;
  }

  /** Throws FlagError if any error was recorded. */
  check(): void {
    if (this.#messages.length > 0) throw new FlagError(this.#messages.join('\n'), this.#isUsage);
  }
}

/** A message to log after the logger is created. */
export interface Note {
  readonly level: 'info' | 'warn';
  /** Constant text, with the variable parts in `facts`. */
  readonly message: string;
  readonly facts: Readonly<Record<string, string>>;
}

export const fields: readonly (keyof FlagValues)[] = Object.keys(flagTable) as (keyof FlagValues)[];
const fieldOfName: ReadonlyMap<string, keyof FlagValues> = new Map([
  ...fields.map((field) => [flagName(field), field] as const),
  ...Object.entries(oldNames),
]);

export function specOf(field: keyof FlagValues): FlagSpec<unknown> {
  return flagTable[field];
}

/** Returns the field for a current or deprecated flag name, or undefined if there is none. */
export function fieldOf(name: string): keyof FlagValues | undefined {
  return fieldOfName.get(name);
}

export function isKnown(name: string): boolean {
  return fieldOfName.has(name) || isIgnoredFlag(name);
}

/** Returns whether the flag can be given without a value, meaning true. */
export function isBooleanFlag(name: string): boolean {
  const field = fieldOfName.get(name);
  return field === undefined ? isBooleanIgnoredFlag(name) : specOf(field).isBoolean === true;
}

/** Returns whether two values of a setting mean the same. A path has several spellings, such as `/x` and `/x/`. */
export function isSameValue(field: keyof FlagValues, a: unknown, b: unknown): boolean {
  const isPath = (value: unknown): value is string =>
    /(?:Dir|File|Path)$/.test(field) && typeof value === 'string' && value !== '';
  return isPath(a) && isPath(b) ? resolve(a) === resolve(b) : isDeepStrictEqual(a, b);
}

/** One unparsed setting from a flag, an environment variable or a config file. */
export interface RawSetting {
  /** Name of a known flag. */
  readonly name: string;
  readonly value: string;
  /** The name in the syntax of its source, such as `--data-dir` or `KVD_DATA_DIR`. */
  readonly label: string;
  /** Builds the error message for an invalid value. */
  readonly errorFor: (reason: string) => string;
  readonly isUsage?: boolean;
  /** File and line, if the setting came from a config file. */
  readonly location?: string;
}

export class Settings {
  readonly texts: Map<keyof FlagValues, string> = new Map();
  /** File and line of each setting that came from a config file. */
  readonly locations: Map<keyof FlagValues, string> = new Map();
  /** The name of each setting in the syntax of its source. */
  readonly labels: Map<keyof FlagValues, string> = new Map();
  readonly flagErrors: FlagErrors;
  readonly #notes: Note[] = [];
  /** Ignored settings, in the syntax of their source. */
  readonly #ignored: string[] = [];

  constructor(flagErrors: FlagErrors) {
    this.flagErrors = flagErrors;
  }

  /**
   * Validates and stores a setting, and returns whether it takes effect. An invalid value is
   * recorded as an error.
   */
  take({ name, value, label, errorFor, isUsage = false, location }: RawSetting): boolean {
    const field = fieldOfName.get(name);
    try {
      if (field === undefined) checkIgnoredFlag(name, value);
      else if (specOf(field).parse(value) === value && hasStrayEdge(value)) {
        // Docker keeps the quotes in an env file, and shells keep its carriage returns.
        this.note('warn', 'setting value starts or ends with a quote or whitespace', {
          setting: flagName(field),
          value: JSON.stringify(value),
        });
      }
    } catch (error) {
      if (!(error instanceof FlagValueError)) throw error;
      this.flagErrors.add(errorFor(error.message), { isUsage });
      return false;
    }
    if (field === undefined) {
      this.#ignored.push(`${label}=${name.endsWith('password') ? '***' : value}`);
      return false;
    }
    if (name in oldNames) this.note('warn', 'deprecated flag name', { name, use: flagName(field) });
    this.texts.set(field, value);
    this.labels.set(field, label);
    if (location !== undefined) this.locations.set(field, location);
    return true;
  }

  /** Returns the parsed value of a setting, or its default. */
  parsedValue(field: keyof FlagValues): unknown {
    const { parse, default: text } = specOf(field);
    return parse(this.texts.get(field) ?? text);
  }

  note(level: Note['level'], message: string, facts: Note['facts']): void {
    this.#notes.push({ level, message, facts });
  }

  get notes(): readonly Note[] {
    if (this.#ignored.length === 0) return this.#notes;
    const facts = { settings: this.#ignored.join(' ') };
    return [...this.#notes, { level: 'warn', message: 'ignoring settings that have no effect', facts }];
  }
}
