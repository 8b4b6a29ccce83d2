/**
 * Collects the settings of one source (command line, environment, config file) and validates each.
 * Errors of all sources are collected, so that they can be reported at once.
 */
import { flagName } from '@quorate/base';
import type { FlagSpec } from './flag-kinds.ts';
import { type FlagValues, flagTable, oldNames } from './flag-table.ts';
import { FlagValueError } from './go-values.ts';
import { checkIgnoredFlag, isBooleanIgnoredFlag, isIgnoredFlag } from './ignored-flags.ts';

/** The settings are wrong; each line of the message names one mistake. */
export class FlagError extends Error {
  /**
   * Whether it is about how flags are written, which exits with 2 and shows the usage, or about
   * what was asked for.
   */
  readonly isUsage: boolean;

  constructor(message: string, isUsage: boolean) {
    super(message);
    this.name = 'FlagError';
    this.isUsage = isUsage;
  }
}

/** Whether a value begins or ends with what nobody means to be in a name or path. */
function hasStrayEdge(value: string): boolean {
  return /^[\s"'“”‘’]|[\s"'“”‘’]$/.test(value);
}

export class Mistakes {
  readonly #messages: string[] = [];
  #isUsage = false;

  add(message: string, { isUsage = false }: { readonly isUsage?: boolean } = {}): void {
    this.#messages.push(message);
    this.#isUsage ||= isUsage;
  }

  /** Throws FlagError when there are any. */
  check(): void {
    if (this.#messages.length > 0) throw new FlagError(this.#messages.join('\n'), this.#isUsage);
  }
}

/** A line for the log. */
export interface Note {
  readonly level: 'info' | 'warn';
  /** Constant. */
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

/** The flag of that name, which may be an old one; undefined when kvd has none. */
export function fieldOf(name: string): keyof FlagValues | undefined {
  return fieldOfName.get(name);
}

export function isKnown(name: string): boolean {
  return fieldOfName.has(name) || isIgnoredFlag(name);
}

/** Whether the flag may stand alone, meaning true. */
export function isBooleanFlag(name: string): boolean {
  const field = fieldOfName.get(name);
  return field === undefined ? isBooleanIgnoredFlag(name) : specOf(field).isBoolean === true;
}

/** One setting, as its source has it. */
export interface Given {
  /** Of a flag that is known. */
  readonly name: string;
  readonly value: string;
  /** As the source writes it. */
  readonly written: string;
  /** Builds the error message for a refused value. */
  readonly refusal: (reason: string) => string;
  readonly isUsage?: boolean;
  /** File and line. */
  readonly place?: string;
}

export class Settings {
  readonly texts: Map<keyof FlagValues, string> = new Map();
  /** Where in a file a setting stands. */
  readonly places: Map<keyof FlagValues, string> = new Map();
  readonly mistakes: Mistakes;
  readonly #notes: Note[] = [];
  /** Settings that are ignored, as they were written. */
  readonly #ignored: string[] = [];

  constructor(mistakes: Mistakes) {
    this.mistakes = mistakes;
  }

  /** Whether the setting has an effect; a value that is refused is a mistake. */
  take({ name, value, written, refusal, isUsage = false, place }: Given): boolean {
    const field = fieldOfName.get(name);
    try {
      if (field === undefined) checkIgnoredFlag(name, value);
      else if (specOf(field).parse(value) === value && hasStrayEdge(value)) {
        // Docker keeps the quotes of an environment file, and shells its carriage returns.
        this.note('warn', 'setting value starts or ends with a quote or whitespace', {
          setting: flagName(field),
          value: JSON.stringify(value),
        });
      }
    } catch (error) {
      if (!(error instanceof FlagValueError)) throw error;
      this.mistakes.add(refusal(error.message), { isUsage });
      return false;
    }
    if (field === undefined) {
      this.#ignored.push(name.endsWith('password') ? written.replace(/=.*/s, '=***') : written);
      return false;
    }
    if (name in oldNames) this.note('warn', 'deprecated flag name', { name, use: flagName(field) });
    this.texts.set(field, value);
    if (place !== undefined) this.places.set(field, place);
    return true;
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
