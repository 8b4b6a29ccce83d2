/**
 * Runs Kubernetes' storage tests against etcd, one kvd member and three. Every test that passes on
 * etcd must pass on kvd.
 */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findProgram, needs } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { installedEtcds } from '../support/servers/etcd-process.ts';
import { kvdProgram } from '../support/servers/kvd-process.ts';
import { GoModule, type Result, type Servers, type TestProgram } from '../support/third-party/go-tests.ts';

const packages: readonly string[] = [
  'k8s.io/apiserver/pkg/storage/etcd3',
  'k8s.io/apiserver/pkg/storage/cacher',
  'k8s.io/apiserver/pkg/storage/storagebackend/factory',
  'k8s.io/apiserver/pkg/registry/generic/registry',
  'k8s.io/apiserver/pkg/reconcilers',
];

const kubernetes = new GoModule('kubernetes');

/** Tests that pass on etcd and need not pass on kvd, with the reason. */
const exceptions: Readonly<Record<string, string>> = {
  TestCompact:
    'allows 100 ms for the first write after a start, which takes kvd 16 ms of processor time: too long on a busy machine',
};

/** Maximum attempts per test. Many have timeouts that a busy host exceeds. */
const chances = 3;

const etcd = installedEtcds().at(-1);
const sides: Readonly<Record<string, Servers>> = {
  [`etcd ${etcd?.version}`]: { program: etcd?.etcd ?? '', members: 1 },
  'kvd, one member': { program: kvdProgram, members: 1 },
  'kvd, three members': { program: kvdProgram, members: 3 },
};

const needsGoAndEtcd = needs('go and etcd', findProgram('go') !== undefined && etcd !== undefined);

describe("Kubernetes' own storage tests", { ...needsGoAndEtcd, timeout: 7_200_000 }, () => {
  let logs: string;
  const table: Record<string, Record<string, string>> = {};
  const notes: string[] = [];

  beforeAll(() => {
    logs = mkdtempSync(join(tmpdir(), 'kubernetes-tests-'));
  });

  afterAll(() => {
    console.table(table);
    console.log([...notes, `output of the tests: ${logs}`].join('\n'));
  });

  test.each(packages)('%s', async (path) => {
    const program = await kubernetes.tests(path);
    const row: Record<string, string> = {};
    table[path] = row;
    /** The results of etcd, which runs first. */
    let expected: readonly string[] | undefined;
    const worse: string[] = [];
    for (const [side, servers] of Object.entries(sides)) {
      const { results, repeated } = await resultsOf(program, servers, join(logs, `${side}.log`));
      const passed = [...results].filter(([, result]) => result === 'pass').map(([name]) => name);
      row[side] = `${passed.length} of ${results.size}`;
      if (repeated.length > 0) notes.push(`run more than once on ${side}: ${repeated.join(', ')}`);
      expected ??= passed;
      for (const name of expected.filter((name) => results.get(name) !== 'pass')) {
        const reason = exceptions[name];
        notes.push(`not passed on ${side}: ${name}${reason === undefined ? '' : ` (${reason})`}`);
        if (reason === undefined) worse.push(`${side}: ${name}`);
      }
    }
    expect(worse).toEqual([]);
  });
});

/** Runs all tests, then reruns those that failed or did not run. */
async function resultsOf(
  program: TestProgram,
  servers: Servers,
  log: string,
): Promise<{ results: ReadonlyMap<string, Result>; repeated: readonly string[] }> {
  const results = await program.run(program.names, servers, log);
  const open = (): string[] => program.names.filter((name) => (results.get(name) ?? 'fail') === 'fail');
  const repeated = open();
  for (let run = 1; run < chances && open().length > 0; run++) {
    for (const [name, result] of await program.run(open(), servers, log)) {
      if (results.get(name) !== 'pass') results.set(name, result);
    }
  }
  const groups = new Set([...results.keys()].flatMap(groupsOf));
  return { results: new Map([...results].filter(([name]) => !groups.has(name))), repeated };
}

/** Returns `A` and `A/b` for `A/b/c`. */
function groupsOf(name: string): string[] {
  return [...name.matchAll(/\//g)].map(({ index }) => name.slice(0, index));
}
