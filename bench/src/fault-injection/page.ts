/** Generates docs/fault-injection.md from the results of a run. */
import { count } from '../format.ts';
import { markdownTable } from '../report.ts';
import type { FaultInjectionRun, ScenarioResult } from './results.ts';

export function resultsPage(run: FaultInjectionRun): string {
  const failures = run.scenarios.flatMap((scenario) => scenario.failures);
  const times = run.scenarios.flatMap((scenario) => Object.entries(scenario.times));
  const minutes = Math.round(run.minutes);
  const blocks = [
    '# Fault-injection results',
    `These results cover **quorate ${run.version}, commit ${run.commit}**, and no later code. Randomized testing can find\n` +
      'bugs but cannot prove their absence: bugs have been found after clean runs.',
    `The run took ${minutes} minutes on ${run.day} (${run.machine}). **${verdictOf(failures.length)}.**\n` +
      'To repeat it, run this command at that commit. `--write` regenerates this page.',
    codeBlock(`npm run fault-injection -- --minutes ${minutes} --seed ${run.seed}`),
    tableOf(run.scenarios),
    ...times.flatMap(([name, values]) => [`## ${name.charAt(0).toUpperCase()}${name.slice(1)}`, percentiles(values)]),
    ...(failures.length === 0 ? [] : ['## Failures', ...failures.map(codeBlock)]),
  ];
  return `${blocks.join('\n\n')}\n`;
}

function verdictOf(failures: number): string {
  if (failures === 0) return 'No test failed';
  return failures === 1 ? '1 test run failed' : `${failures} test runs failed`;
}

function codeBlock(command: string): string {
  return `\`\`\`sh\n${command}\n\`\`\``;
}

function tableOf(scenarios: readonly ScenarioResult[]): string {
  const lines = scenarios.map(({ name, detects, runs, counts, failures }) => {
    const totals = Object.entries(counts).map(([what, total]) => `${count(total)} ${what}`);
    return [name, detects, String(runs), totals.join(', '), String(failures.length)];
  });
  return markdownTable(['scenario', 'detects', 'runs', 'totals', 'failures'], lines);
}

function percentiles(values: readonly number[]): string {
  const sorted = [...values].sort((a, b) => a - b);
  const at = (share: number): string => `${Math.round(sorted[Math.ceil(share * sorted.length) - 1] ?? 0)} ms`;
  return `${sorted.length} samples, with all members on one host: p50 ${at(0.5)}, p90 ${at(0.9)}, maximum ${at(1)}.`;
}
