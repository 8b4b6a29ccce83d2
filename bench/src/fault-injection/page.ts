/** Updates docs/fault-injection.md. The page itself stores the rows that are not rerun. */
import { markdownTable } from '../report.ts';
import { steps } from './steps.ts';

/** The cells of a step's row that come from its run. */
export interface Row {
  readonly result: string;
  /** The commit and the version, the date and the host. */
  readonly tested: string;
  readonly command: string;
}

const introduction = `# Fault-injection results

**Each row covers its own commit and no later code.** Randomized testing can find bugs but cannot prove their absence.
After clean runs of 0.7.0, serious bugs were found and fixed, including store corruption and two standby instances being
active at the same time on etcd. Long simulator runs [still find new failures](internals/testing.md#simulation).
The planted bugs are known to the simulator's authors; it [found fewer](internals/testing.md#planted-bugs) when they were new.

To repeat a row, run its command at its commit. [Testing](internals/testing.md#fault-injection) explains how this page is
generated. Shorter versions of most steps [run on every change](internals/checks.md).

All members of a cluster ran on one host. Followers therefore saw the connections of a killed leader close immediately;
detecting an unresponsive host [takes longer](performance.md#failover-time).`;

/** Returns `page` with the row of the step `id` replaced. */
export function withRow(page: string, id: string, row: Row): string {
  const lines = steps.map((step) => {
    const label = `\`${step.id}\`: ${step.name}`;
    const cells = step.id === id ? [row.result, row.tested, `\`${row.command}\``].map(escaped) : cellsOf(page, step.id);
    return [label, step.detects, ...cells];
  });
  return `${introduction}\n\n${markdownTable(['step', 'detects', 'result', 'tested', 'command'], lines)}\n`;
}

function escaped(cell: string): string {
  return cell.replaceAll('|', '\\|');
}

function cellsOf(page: string, id: string): string[] {
  const line = page.split('\n').find((one) => one.startsWith(`| \`${id}\``));
  return line?.slice(0, -' |'.length).split(' | ').slice(2) ?? ['not run', '–', '–'];
}
