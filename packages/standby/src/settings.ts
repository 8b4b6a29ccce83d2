/**
 * Defaults, validation and storage format of a standby group's settings. Unknown stored fields are
 * preserved, because a newer member may use them.
 */

import { parseGoDuration } from '@quorate/base';
import { withAliases } from './aliases.ts';
import { valueText } from './value-text.ts';

/**
 * Settings of a group. They are stored in the cluster, and changes apply to all members
 * immediately.
 *
 * In results, a setting that has a deprecated alias is a non-enumerable getter, so JSON output and
 * spread copies contain only the alias.
 *
 * The renamed settings are optional so that objects with only the aliases remain valid. Settings
 * returned by the library have every field.
 */
export interface StandbySettings {
  /** Number of members that are active at the same time. Default: 1. */
  readonly actives: number;
  /** Seconds before a standby takes over from an unresponsive member. Default: 10, minimum: 2. */
  readonly failoverDelay: number;
  /** Returns the role to a preferred member when it is available again. Default: false. */
  readonly failback?: boolean;
  /**
   * Seconds that the preferred member must be continuously available before failback. Default: 30.
   */
  readonly failbackDelay?: number;
  /**
   * Disables automatic failover: roles move only by switch or drain, and a vacant role stays
   * vacant. Default: false.
   */
  readonly maintenance: boolean;
  /** The group's location, such as `eu/berlin`. Default: '', the root realm. */
  readonly realm: string;
  /** Members that are ineligible until they are resumed. */
  readonly drained: readonly string[];
  /** Groups on whose host this group must run. It starts after them and stops before them. */
  readonly colocation?: readonly string[];
  /** Groups with which this group must not share a host. */
  readonly antiAffinity?: readonly string[];
  /** Groups that must be active, on any host, before this group starts. */
  readonly after: readonly string[];
  /** Among equally ranked hosts, prefers the one on which the fewest of these groups are active. */
  readonly spread?: readonly string[];
  /** @deprecated Use {@link failback}. */
  readonly takeBack: boolean;
  /** @deprecated Use {@link failbackDelay}. */
  readonly takeBackDelay: number;
  /** @deprecated Use {@link colocation}. */
  readonly beside: readonly string[];
  /** @deprecated Use {@link antiAffinity}. */
  readonly apart: readonly string[];
  /** @deprecated Use {@link spread}. */
  readonly fewest: readonly string[];
}

/**
 * Names under which settings are stored and appear in JSON. As input, they are deprecated aliases.
 */
const storedNames = {
  failback: 'takeBack',
  failbackDelay: 'takeBackDelay',
  colocation: 'beside',
  antiAffinity: 'apart',
  spread: 'fewest',
} as const satisfies Record<string, keyof StandbySettings>;

/** The settings as plain data under their standard names, for use inside this package. */
export type GroupSettings = Omit<
  Required<StandbySettings>,
  'takeBack' | 'takeBackDelay' | 'beside' | 'apart' | 'fewest'
>;

export const defaultSettings: GroupSettings = {
  actives: 1,
  failoverDelay: 10,
  failback: false,
  failbackDelay: 30,
  maintenance: false,
  realm: '',
  drained: [],
  colocation: [],
  antiAffinity: [],
  after: [],
  spread: [],
};

/** The default settings of a group. */
export const standbyDefaults: Required<StandbySettings> = publicSettings(defaultSettings);

interface Rule {
  readonly allows: (value: unknown) => boolean;
  /** Describes the valid values in error messages. */
  readonly kind: string;
  readonly parse: (word: string) => unknown;
}

const flag: Rule = {
  allows: (value) => typeof value === 'boolean',
  kind: 'true or false',
  parse: (word) => (word === 'true' ? true : word === 'false' ? false : word),
};

function wholeNumber(min: number, kind: string, parse: Rule['parse'] = numberOf): Rule {
  const allows = (value: unknown): boolean => Number.isSafeInteger(value) && (value as number) >= min;
  return { allows, kind, parse };
}

const names: Rule = {
  allows: (value) => Array.isArray(value) && value.every((name) => typeof name === 'string' && name !== ''),
  kind: 'a list of names',
  parse: (word) => (word === '' ? [] : word.split(',')),
};

const rules: Readonly<Record<keyof GroupSettings, Rule>> = {
  actives: wholeNumber(1, 'a whole number of at least 1'),
  failoverDelay: wholeNumber(2, 'a whole number of seconds, at least 2', secondsOf),
  failback: flag,
  failbackDelay: {
    allows: (value) => Number.isFinite(value) && (value as number) >= 0,
    kind: 'a number of seconds',
    parse: secondsOf,
  },
  maintenance: flag,
  realm: { allows: isRealm, kind: 'a realm such as eu or eu/berlin', parse: (word) => word },
  drained: names,
  colocation: names,
  antiAffinity: names,
  after: names,
  spread: names,
};

/**
 * Parses settings from command-line strings, such as `{ actives: '2', failback: 'true' }`. Lists
 * are comma-separated. Throws a TypeError that names the invalid setting and its valid values.
 */
export function parseStandbySettings(words: Readonly<Record<string, string>>): Partial<StandbySettings> {
  const parsed: Record<string, unknown> = {};
  for (const [name, word] of Object.entries(words)) {
    const rule = ruleOf(name);
    const value = rule.parse(word);
    if (!rule.allows(value)) throw invalid(name, rule, word);
    parsed[name] = value;
    const alias = storedName(name);
    if (Object.hasOwn(words, alias) && words[alias] !== word)
      throw new TypeError(`${alias} is a deprecated alias of ${name}: set only ${name}`);
  }
  return parsed;
}

/** Parses the stored settings, if any. Throws a TypeError that names an invalid setting. */
export function readSettings(stored: Buffer | string | undefined): GroupSettings {
  const fields = fieldsOf(stored);
  const settings: Record<string, unknown> = { ...defaultSettings };
  for (const [name, rule] of Object.entries(rules)) {
    const value = fields[storedName(name)];
    if (value === undefined) continue;
    if (!rule.allows(value)) throw invalid(name, rule, value);
    settings[name] = value;
  }
  return settings as GroupSettings;
}

/** Converts settings to the public form, which has both the standard and the deprecated names. */
export function publicSettings(settings: GroupSettings): Required<StandbySettings> {
  return withAliases(withStoredNames(settings), storedNames) as unknown as Required<StandbySettings>;
}

/** Lists the settings under their standard names. */
export function settingEntries(settings: StandbySettings): [name: string, value: unknown][] {
  return Object.entries(settings).map(([name, value]) => [standardName(name), value]);
}

/**
 * Validates changes, and resolves deprecated aliases. A standard name overrides its alias, as in
 * `{ ...settings, failback: true }`. Throws a TypeError that names an invalid setting.
 */
export function checkedChanges(changes: Partial<StandbySettings>): Partial<GroupSettings> {
  const checked: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined) continue;
    const rule = ruleOf(name);
    if (!rule.allows(value)) throw invalid(name, rule, value);
    if (Object.hasOwn(rules, name)) checked[name] = value;
    else checked[standardName(name)] ??= value;
  }
  return checked;
}

/**
 * Returns the JSON to store after applying `changes`. Throws TypeError for an invalid change, but
 * not for invalid stored settings, so that a change can repair them.
 */
export function changedSettings(stored: Buffer | undefined, changes: Partial<StandbySettings>): string {
  return JSON.stringify({ ...fieldsOf(stored), ...withStoredNames(checkedChanges(changes)) });
}

/** Accepts a slash-separated path or the empty string. */
export function isRealm(value: unknown): boolean {
  return typeof value === 'string' && (value === '' || value.split('/').every((part) => part !== ''));
}

/** Parses a JSON object. Returns no fields for any other input. */
export function fieldsOf(value: Buffer | string | undefined): Readonly<Record<string, unknown>> {
  try {
    const fields: unknown = JSON.parse(value?.toString() ?? '{}');
    return typeof fields === 'object' && fields !== null ? (fields as Record<string, unknown>) : {};
  } catch {
    return {};
  }
}

function numberOf(word: string): number {
  return word.trim() === '' ? Number.NaN : Number(word);
}

/** Parses seconds (`90`) or a duration (`1m30s`). */
function secondsOf(word: string): number {
  const seconds = numberOf(word);
  if (!Number.isNaN(seconds)) return seconds;
  try {
    return parseGoDuration(word) / 1_000;
  } catch {
    return Number.NaN;
  }
}

function withStoredNames(settings: Partial<GroupSettings>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(settings).map(([name, value]) => [storedName(name), value]));
}

function storedName(name: string): string {
  return Object.entries(storedNames).find(([standard]) => standard === name)?.[1] ?? name;
}

function standardName(name: string): string {
  return Object.entries(storedNames).find(([, stored]) => stored === name)?.[0] ?? name;
}

function ruleOf(name: string): Rule {
  const standard = standardName(name);
  if (Object.hasOwn(rules, standard)) return rules[standard as keyof GroupSettings];
  throw new TypeError(`unknown standby setting ${valueText(name)}; expected one of ${Object.keys(rules).join(', ')}`);
}

function invalid(name: string, { kind }: Rule, value: unknown): TypeError {
  return new TypeError(`${name} must be ${kind}, not ${valueText(value)}`);
}
