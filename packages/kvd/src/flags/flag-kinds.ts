/** Constructors for the flag types in the flag table: text, number, duration, URLs and others. */
import type { FlagSyntax } from '@quorate/base';
import type { HostUrl } from '@quorate/runtime/serving';
import { type MemberConfig, memberDefaults } from '@quorate/server';
import {
  durationText,
  FlagValueError,
  listParts,
  parseBool,
  parseDurationMs,
  parseInt64,
  parseUint,
} from './go-values.ts';
import { parseUrls } from './urls.ts';

/** Definition of one kvd flag. */
export interface FlagSpec<T> extends FlagSyntax {
  readonly group: 'Member' | 'Clustering' | 'Security' | 'Monitoring' | 'Logging' | 'Tuning';
  /** Description shown by `--help`. */
  readonly help: string;
  /** Default value, in command-line syntax. */
  readonly default: string;
  readonly parse: (text: string) => T;
  /** Whether a config file may use any YAML number notation for the value. */
  readonly isNumber?: boolean;
  /** Whether a config file may give the value as a number of nanoseconds. */
  readonly isDuration?: boolean;
  /** Member config field that receives the value. */
  readonly member?: keyof MemberConfig;
}

type Group = FlagSpec<unknown>['group'];
type Kind<T> = (group: Group, value: T, help: string) => FlagSpec<T>;
type MemberDefaults = typeof memberDefaults;

/** Defines a flag that maps to a member config field and shares its default. */
export function memberFlag<Field extends keyof MemberDefaults>(
  member: Field,
  kind: Kind<MemberDefaults[Field]>,
  group: Group,
  help: string,
): FlagSpec<MemberDefaults[Field]> {
  return { ...kind(group, memberDefaults[member], help), member };
}

export function text(group: Group, value: string, help: string): FlagSpec<string> {
  return { group, help, default: value, parse: (given) => given };
}

export function uint(group: Group, value: number, help: string): FlagSpec<number> {
  return { group, help, default: String(value), parse: (given) => parseUint(given), isNumber: true };
}

export function int64(group: Group, value: number, help: string): FlagSpec<number> {
  return { group, help, default: String(value), parse: parseInt64, isNumber: true };
}

export function bool(group: Group, value: boolean, help: string): FlagSpec<boolean> {
  return { group, help, default: String(value), parse: parseBool, isBoolean: true };
}

export function duration(group: Group, valueMs: number, help: string): FlagSpec<number> {
  return { group, help, default: durationText(valueMs), parse: parseDurationMs, isDuration: true };
}

export function urls(group: Group, value: string, help: string): FlagSpec<readonly HostUrl[]> {
  return { group, help, default: value, parse: parseUrls };
}

/** Defines a flag with a fixed set of values. The default is `value`, or else the first choice. */
export function choice<const T extends string>(
  group: Group,
  choices: readonly T[],
  help: string,
  value?: T,
): FlagSpec<T> {
  return {
    group,
    help,
    default: value ?? choices[0] ?? '',
    parse: (given) => {
      const chosen = choices.find((one) => one === given);
      if (chosen === undefined) throw new FlagValueError(`invalid value; must be ${alternatives(choices)}`);
      return chosen;
    },
  };
}

/** Defines a comma-separated list flag that is empty by default. */
export function list(group: Group, help: string): FlagSpec<readonly string[]> {
  return { group, help, default: '', parse: listParts };
}

/** Formats the choices as `a, b or c`. */
function alternatives(choices: readonly string[]): string {
  return choices.join(', ').replace(/, ([^,]*)$/, ' or $1');
}
