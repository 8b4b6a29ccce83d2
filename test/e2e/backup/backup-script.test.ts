/** Tests deploy/backup.sh, which a systemd timer or a CronJob runs every night. */
import { mkdirSync, readdirSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { commandPath } from '../../support/cli/command-path.ts';
import { type CommandResult, runCommand, runKvctl } from '../../support/cli/kvctl.ts';
import { freePorts } from '../../support/ports.ts';
import { KvdCluster } from '../../support/servers/kvd-process.ts';

const script = fileURLToPath(new URL('../../../deploy/backup.sh', import.meta.url));

let cluster: KvdCluster;
let backups: string;
beforeEach(async () => {
  cluster = await KvdCluster.start(1);
  backups = join(cluster.directory, 'backups');
  mkdirSync(backups);
  for (const [name, daysOld] of Object.entries({ 'kvd-old.db': 31.5, 'kvd-young.db': 29, 'else.db': 90 })) {
    writeFileSync(join(backups, name), '');
    const time = Date.now() / 1000 - daysOld * 86_400;
    utimesSync(join(backups, name), time, time);
  }
});
afterEach(() => cluster.close());

function backUp(endpoints: readonly string[]): Promise<CommandResult> {
  const PATH = commandPath(join(cluster.directory, 'bin'));
  // With DynamicUser=yes, the state directory of a systemd unit is a symbolic link.
  const link = join(cluster.directory, 'state');
  symlinkSync(backups, link);
  return runCommand('/bin/sh', [script, link], {
    env: { PATH, KVCTL_ENDPOINTS: endpoints.join() },
    limitMs: 60_000,
  });
}

test('saves from the first member that responds, and deletes month-old backups', async () => {
  const [member] = cluster.endpoints as [string];
  expect(await runKvctl(['--endpoints', member, 'put', 'a', 'b'])).toMatchObject({ code: 0 });
  const [nobody] = await freePorts(1);
  expect(await backUp([`127.0.0.1:${nobody}`, member])).toMatchObject({ code: 0 });
  const [saved, ...others] = readdirSync(backups).sort((a, b) => Number(/\d/.test(b)) - Number(/\d/.test(a)));
  expect(saved).toMatch(/^kvd-\d{8}-\d{6}\.db$/);
  expect(others.sort()).toEqual(['else.db', 'kvd-young.db']);
  const status = await runKvctl(['snapshot', 'status', join(backups, saved!), '-w', 'json']);
  expect(JSON.parse(status.stdout)).toMatchObject({ totalKey: 1 });
});

test('deletes no older backup when it fails', async () => {
  await cluster.members[0]!.kill('SIGTERM');
  expect(await backUp(cluster.endpoints)).toMatchObject({ code: 1 });
  expect(readdirSync(backups).sort()).toEqual(['else.db', 'kvd-old.db', 'kvd-young.db']);
});
