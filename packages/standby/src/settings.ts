/**
 * Defaults, validation and storage format of a standby group's settings. Unknown stored fields are
 * preserved, because a newer member may use them.
 */
import { inspect } from 'node:util';
import { parseGoDuration } from '@quorate/base';

/**
 * Settings of a group. They are stored in the cluster, and changes apply to all members
 * immediately.
 */
export interface StandbySettings {
  /** Number of members that are active at the same time. Default: 1. */
  readonly actives: number;
  /** Seconds before a standby takes over from an unresponsive member. Default: 10, minimum: 2. */
  readonly failoverDelay: number;
  /** Returns the role to a preferred member when it is available again. Default: false. */
  readonly takeBack: boolean;
  /**
   * Seconds that the preferred member must be continuously available before failback. Default: 30.
   */
  readonly takeBackDelay: number;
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
  readonly beside: readonly string[];
  /** Groups with which this group must not share a host. */
  readonly apart: readonly string[];
  /** Groups that must be active, on any host, before this group starts. */
  readonly after: readonly string[];
  /** Among equally ranked hosts, prefers the one on which the fewest of these groups are active. */
  readonly fewest: readonly string[];
}

/** The default settings of a group. */
export const standbyDefaults: StandbySettings = {
  actives: 1,
  failoverDelay: 10,
  takeBack: false,
  takeBackDelay: 30,
  maintenance: false,
  realm: '',
  drained: [],
  beside: [],
  apart: [],
  after: [],
  fewest: [],
};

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

const rules: Readonly<Record<keyof StandbySettings, Rule>> = {
  actives: wholeNumber(1, 'a whole number of at least 1'),
  failoverDelay: wholeNumber(2, 'a whole number of seconds, at least 2', secondsOf),
  takeBack: flag,
  takeBackDelay: {
    allows: (value) => Number.isFinite(value) && (value as number) >= 0,
    kind: 'a number of seconds',
    parse: secondsOf,
  },
  maintenance: flag,
  realm: { allows: isRealm, kind: 'a realm such as eu or eu/berlin', parse: (word) => word },
  drained: names,
  beside: names,
  apart: names,
  after: names,
  fewest: names,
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
    if (!rule.allows(value)) throw wrong(name, rule, word);
    parsed[name] = value;
  }
  return parsed;
}

/** Parses the stored settings, if any. Throws a TypeError that names an invalid setting. */
export function readSettings(stored: Buffer | undefined): StandbySettings {
  const fields = fieldsOf(stored);
  const settings: Record<string, unknown> = { ...standbyDefaults };
  for (const [name, rule] of Object.entries(rules)) {
    const value = fields[name];
    if (value === undefined) continue;
    if (!rule.allows(value)) throw wrong(name, rule, value);
    settings[name] = value;
  }
  return settings as unknown as StandbySettings;
}

/**
 * Returns the JSON to store after applying `changes`. Throws TypeError for an invalid change, but
 * not for invalid stored settings, so that a change can repair them.
 */
export function changedSettings(stored: Buffer | undefined, changes: Partial<StandbySettings>): string {
  const given = Object.entries(changes).filter(([, value]) => value !== undefined);
  for (const [name, value] of given) {
    const rule = ruleOf(name);
    if (!rule.allows(value)) throw wrong(name, rule, value);
  }
  return JSON.stringify({ ...fieldsOf(stored), ...Object.fromEntries(given) });
}

/** Accepts a slash-separated path or the empty string. */
export function isRealm(value: unknown): boolean {
  return typeof value === 'string' && (value === '' || value.split('/').every((part) => part !== ''));
}

/** Parses a JSON object. Returns no fields for any other input. */
export function fieldsOf(value: Buffer | undefined): Readonly<Record<string, unknown>> {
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

function ruleOf(name: string): Rule {
  if (Object.hasOwn(rules, name)) return rules[name as keyof StandbySettings];
  throw new TypeError(`a standby group has no setting ${inspect(name)}; it has ${Object.keys(rules).join(', ')}`);
}

function wrong(name: string, { kind }: Rule, value: unknown): TypeError {
  return new TypeError(`${name} must be ${kind}, not ${inspect(value)}`);
}
