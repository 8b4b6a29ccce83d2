/** Applies the ranges in `settingRanges` to the settings that a user has given. */
import { type MemberConfig, memberDefaults, type SettingRange, settingRanges } from './config.ts';

/** A setting that is out of range. Each program words the error with its own names. */
export interface SettingProblem {
  readonly name: keyof typeof settingRanges;
  readonly value: number;
  /** The bound that the value violates, and that bound's entry in the table. */
  readonly bound: 'above' | 'min' | 'heartbeatsMin' | 'max';
  readonly limit: number;
}

export interface ResolvedSettings<Settings> {
  /** The normalized settings, without those that select the default. */
  readonly settings: Partial<Settings>;
  readonly problems: readonly SettingProblem[];
}

/** Normalizes and validates the flags of kvd, or the `tuning` option of `open`. */
export function resolveSettings<Settings extends Partial<Record<keyof MemberConfig, unknown>>>(
  given: Settings,
  source: 'flags' | 'options',
): ResolvedSettings<Settings> {
  const settings: Record<string, unknown> = { ...given };
  const problems: SettingProblem[] = [];
  const heartbeatMs = Number(given.heartbeatMs ?? memberDefaults.heartbeatMs);
  for (const name of Object.keys(settingRanges) as SettingProblem['name'][]) {
    const range = { ...settingRanges[name], ...(source === 'flags' ? settingRanges[name]?.flag : {}) };
    // Even a default can be out of range, if its bound depends on another setting.
    const value = Number(given[name] ?? memberDefaults[name]);
    if (value === 0 && range.zeroIsDefault === true) {
      delete settings[name];
      continue;
    }
    const lowered = Math.min(value, range.ceiling ?? value);
    const bound = violatedBound(lowered, range, heartbeatMs);
    if (bound !== undefined) problems.push({ name, value, bound, limit: range[bound]! });
    if (given[name] === undefined) continue;
    settings[name] = range.isCount === true ? Math.floor(lowered) : lowered;
  }
  return { settings: settings as Partial<Settings>, problems };
}

function violatedBound(value: number, range: SettingRange, heartbeatMs: number): SettingProblem['bound'] | undefined {
  const { above, min, heartbeatsMin, max } = range;
  if (above !== undefined && value <= above) return 'above';
  if (min !== undefined && value < min) return 'min';
  if (heartbeatsMin !== undefined && value < heartbeatsMin * heartbeatMs) return 'heartbeatsMin';
  return max !== undefined && value > max ? 'max' : undefined;
}
