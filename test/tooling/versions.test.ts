/**
 * Many tests run once per installed version of Node.js or etcd, so a missing version would go
 * unnoticed. These tests report it as a skip, which fails in CI.
 */
import { spawnSync } from 'node:child_process';
import { needs } from '@quorate/base/testing';
import { expect, test } from 'vitest';
import { installedEtcds } from '../support/servers/etcd-process.ts';
import { otherNodes } from '../support/vitest/process-pool.ts';

const outputOf = (program: string, arg: string): string => spawnSync(program, [arg], { encoding: 'utf8' }).stdout;

for (const line of ['24', '26']) {
  const node = otherNodes().find((one) => one.line === line);
  test(`the unit tests run on Node.js ${line}, too`, needs(`Node.js ${line}`, node !== undefined), () => {
    expect(outputOf(node!.program, '--version')).toMatch(new RegExp(`^v${line}\\.`));
  });
}

// The second installation follows Debian unstable.
for (const minors of [['3.4'], ['3.5', '3.6'], ['3.7']]) {
  const name = `etcd ${minors.join(' or ')}`;
  const etcd = installedEtcds().find(({ minor }) => minors.includes(minor));
  test(`${name} has an etcdctl of the same version`, needs(name, etcd !== undefined), () => {
    expect(outputOf(etcd!.etcdctl, 'version')).toContain(`etcdctl version: ${etcd!.version}`);
  });
}
