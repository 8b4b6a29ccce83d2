/** Formats the log lines of the runner and the guard. */
import { escapeControls } from '@quorate/base';

/** Adds a timestamp, unless the output goes to the systemd journal. */
export function logLine(text: string, environment: NodeJS.ProcessEnv, wallMs: number): string {
  const time = environment['JOURNAL_STREAM'] === undefined ? `${new Date(wallMs).toISOString()} ` : '';
  return `${time}standby ${environment['STANDBY_GROUP']}: ${escapeControls(text)}\n`;
}
