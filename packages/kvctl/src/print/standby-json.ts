/**
 * The field names of `kvctl standby -w json`, where they differ from the library's. A monitoring
 * script sees no error if a field is renamed, only no problems, so these names never change.
 */
import type { StandbyGroupSummary, StandbyMachineSummary, StandbySettings } from '@quorate/standby';

const settingFields: Readonly<Record<string, string>> = {
  failback: 'takeBack',
  failbackDelay: 'takeBackDelay',
  colocation: 'beside',
  antiAffinity: 'apart',
  spread: 'fewest',
} satisfies Partial<Record<keyof StandbySettings, string>>;

export function settingsJson(settings: StandbySettings): object {
  return Object.fromEntries(Object.entries(settings).map(([name, value]) => [settingFields[name] ?? name, value]));
}

export function summaryJson({ problems, ...summary }: StandbyGroupSummary | StandbyMachineSummary): object {
  return { ...summary, troubles: problems };
}
