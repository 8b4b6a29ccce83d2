/**
 * `kvctl standby drain --host` on kvd and etcd: groups move one at a time, each as soon as its
 * program has stopped.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { afterAll, afterEach, expect, test } from 'vitest';
import { runKvctl } from '../../support/cli/kvctl.ts';
import { EtcdProcess, installedEtcds, needsEtcd } from '../../support/servers/etcd-process.ts';
import { calm, KvdCluster, kvctlProgram, waitFor } from '../../support/servers/kvd-process.ts';

const directory = mkdtempSync(join(tmpdir(), 'quorate-drain-'));
const notes = join(directory, 'notes');
const groups = ['db', 'api', 'web', 'mail', 'jobs'];
/** In seconds. A graceful stop does not wait for it. */
const failoverDelay = 60;
/** A program that takes a moment to stop, and logs its events with timestamps. */
const program = `note() { echo "$STANDBY_GROUP $STANDBY_MEMBER $1 $(date +%s%3N)" >>"${notes}"; }
trap 'note stopping; sleep 0.3; note stopped; exit' TERM
note started
while :; do sleep 0.1; done`;

const open: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of open.splice(0).reverse()) await close();
});
afterAll(() => rmSync(directory, { recursive: true }));

/** Event times in milliseconds, keyed by `group host event`. */
function noted(): ReadonlyMap<string, number> {
  const lines = readFileSync(notes, 'utf8').trim().split('\n');
  return new Map(
    lines.map((line) => [line.slice(0, line.lastIndexOf(' ')), Number(line.slice(line.lastIndexOf(' ')))]),
  );
}

const title = 'drains a host from five groups, each of which is down only while it stops and starts';

test(title, { ...needs('date'), timeout: 300_000 }, async () => {
  const cluster = await KvdCluster.start(1, calm);
  open.push(() => cluster.close());
  await drainOn(cluster.endpoints[0]!);
});

test(`${title}, on etcd`, { ...needsEtcd, timeout: 300_000 }, async () => {
  const etcd = await EtcdProcess.start({ installation: installedEtcds().at(-1)! });
  open.push(() => etcd.stop());
  await drainOn(etcd.endpoint);
});

async function drainOn(endpoint: string): Promise<void> {
  writeFileSync(notes, '');
  const standby = ['--endpoints', endpoint, 'standby'];
  const run = (group: string, machine: string): void => {
    const line = [kvctlProgram, ...standby, 'run', group, '--name', machine, '--', 'sh', '-c', program];
    const child = spawn(process.execPath, line, { stdio: 'ignore' });
    const ended = once(child, 'exit');
    open.push(() => child.kill('SIGTERM') && ended);
  };
  for (const group of groups) {
    await runKvctl([...standby, 'set', group, `failoverDelay=${failoverDelay}`]);
    run(group, 'a');
    await waitFor(`${group} at a`, 60_000, async () => noted().get(`${group} a started`));
    run(group, 'b');
  }
  await waitFor('all at b wait', 60_000, async () => {
    const { stdout } = await runKvctl([...standby, 'status', '-w', 'json']);
    return JSON.parse(stdout).groups.every((one: { standby: string[] }) => one.standby.includes('b')) || undefined;
  });
  expect(await runKvctl([...standby, 'drain', '--host', 'a'])).toMatchObject({ code: 0 });
  // The command returns when the role has moved, slightly before the program starts.
  const at = await waitFor('all run at b', 60_000, async () => {
    const all = noted();
    return groups.every((group) => all.has(`${group} b started`)) ? all : undefined;
  });
  const moves = groups
    .map((group) => ['a stopping', 'a stopped', 'b started'].map((what) => at.get(`${group} ${what}`)!))
    .sort(([one], [other]) => one! - other!);
  // No group stops before the previous one has.
  const stops = moves.flatMap(([stopping, stopped]) => [stopping!, stopped!]);
  expect(stops).toEqual(stops.toSorted((one, other) => one - other));
  for (const [stopping, , started] of moves) expect(started! - stopping!).toBeLessThan((failoverDelay * 1_000) / 2);
  console.log(`down for ${moves.map(([stopping, , started]) => started! - stopping!).join(', ')} ms`);
}
