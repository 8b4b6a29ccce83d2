/** Tests the Grafana dashboard in deploy/: its metrics exist and its queries are valid PromQL. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { stringify } from 'yaml';
import { unknownMetrics } from '../support/code-base/metrics-reference.ts';

interface Panel {
  readonly title: string;
  readonly targets?: readonly { readonly expr: string }[];
}

const file = new URL('../../deploy/dashboard.json', import.meta.url);
const { panels } = JSON.parse(readFileSync(file, 'utf8')) as { readonly panels: readonly Panel[] };
const expressions = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));

test('Grafana panels use only metrics that the reference documents', () => {
  expect(unknownMetrics(expressions)).toEqual([]);
  expect(expressions.length).toBeGreaterThan(panels.length / 2);
});

test('every Grafana panel has a valid PromQL query', needs('promtool'), () => {
  const directory = mkdtempSync(join(tmpdir(), 'kvd-dashboard-'));
  try {
    const rules = expressions.map((expr, i) => ({ record: `panel_${i}`, expr: withValues(expr) }));
    writeFileSync(join(directory, 'rules.yml'), stringify({ groups: [{ name: 'panels', rules }] }));
    const { status, stderr } = spawnSync('promtool', ['check', 'rules', join(directory, 'rules.yml')]);
    expect({ status, stderr: String(stderr) }).toEqual({ status: 0, stderr: '' });
  } finally {
    rmSync(directory, { recursive: true });
  }
});

/** Substitutes sample values for Grafana's variables. */
function withValues(expression: string): string {
  return expression.replaceAll('$job', 'kvd').replaceAll('$__rate_interval', '1m');
}
