/**
 * Runs a real PostgreSQL in a standby group. Each of its backends has its own session, and a busy
 * one outlives the postmaster. None may commit once another host is active.
 */
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { needs } from '@quorate/base/testing';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { runKvctl } from '../support/cli/kvctl.ts';
import { calm, KvdCluster, kvctlProgram, waitFor } from '../support/servers/kvd-process.ts';

const installations = '/usr/lib/postgresql';
const version = existsSync(installations) ? readdirSync(installations).at(-1) : undefined;
const tool = (name: string): string => `${installations}/${version}/bin/${name}`;
const nobody = 65534;
const asNobody = [`--reuid=${nobody}`, `--regid=${nobody}`, '--clear-groups'];
const canRun = existsSync(tool('postgres')) && process.getuid?.() === 0;

const parentOf = (pid: number): number => Number(readFileSync(`/proc/${pid}/stat`, 'utf8').split(' ')[3]);

describe('PostgreSQL with a busy statement', { ...needs('PostgreSQL and root', canRun), timeout: 240_000 }, () => {
  let cluster: KvdCluster;
  beforeAll(async () => {
    cluster = await KvdCluster.start(1, calm);
  });
  afterAll(() => cluster?.close());

  function member(group: string, name: string, program: readonly string[]): ChildProcess {
    const line = ['--endpoints', cluster.endpoints[0]!, 'standby', 'run', group, '--name', name, '--once'];
    const child = spawn(process.execPath, [kvctlProgram, ...line, '--', ...program], { stdio: 'ignore', cwd: '/' });
    const exited = once(child, 'exit');
    onTestFinished(async () => {
      child.kill('SIGTERM');
      await exited;
    });
    return child;
  }

  const kvctl = (...args: string[]) => runKvctl(['--endpoints', cluster.endpoints[0]!, ...args]);

  test.each([
    ['switchover', (group: string) => kvctl('standby', 'switch', group, 'b')],
    ['killed-postmaster', (_: string, postmaster: number) => process.kill(postmaster, 'SIGKILL')],
    ['killed-reaper', (_: string, postmaster: number) => process.kill(parentOf(postmaster), 'SIGKILL')],
    ['killed-guard', (_: string, postmaster: number) => process.kill(parentOf(parentOf(postmaster)), 'SIGKILL')],
  ])('commits nothing on the old host: %s', async (group, strike) => {
    const data = mkdtempSync(join(tmpdir(), 'quorate-postgres-'));
    onTestFinished(() => rmSync(data, { recursive: true }));
    chownSync(data, nobody, nobody);
    execFileSync('setpriv', [...asNobody, tool('initdb'), '-N', '-U', 'app', '-A', 'trust', '-D', data], { cwd: '/' });
    const settings = ['-c', 'listen_addresses=', '-c', 'dynamic_shared_memory_type=mmap'];
    member(group, 'a', ['setpriv', ...asNobody, tool('postgres'), '-D', data, '-k', data, ...settings]);
    const psql = (sql: string): string[] => ['-X', '-At', '-h', data, '-U', 'app', '-d', 'postgres', '-c', sql];
    const query = (sql: string): string => spawnSync(tool('psql'), psql(sql), { encoding: 'utf8' }).stdout.trim();
    await waitFor('PostgreSQL', 60_000, async () => query('create table orders (n int)') || undefined);
    const pidFile = readFileSync(join(data, 'postmaster.pid'), 'utf8').split('\n');
    // A killed server leaves its shared memory segment behind.
    onTestFinished(() => void spawnSync('ipcrm', ['-m', pidFile[6]!.trim().split(/\s+/)[1]!]));

    const wait = `while pg_stat_file('${data}/b-is-active', true) is null and clock_timestamp() < now() + '120s' loop null; end loop`;
    const client = spawn(tool('psql'), psql(`do $$ begin ${wait}; insert into orders values (1); end $$`));
    const clientExit = once(client, 'exit');
    const busy = "select pid from pg_stat_activity where query like 'do %'";
    const backend = await waitFor('the statement', 60_000, async () => query(busy) || undefined);
    // The successor records the state of that backend, and then lets the statement commit.
    const successor = `grep -s '^State:.[^Z]' /proc/${backend}/status >${data}/survivor; touch ${data}/b-is-active; exec sleep 1000`;
    writeFileSync(join(data, 'survivor'), 'unknown');
    member(group, 'b', ['sh', '-c', successor]);
    const hasStandby = async () => /^b +standby/m.test((await kvctl('standby', 'status', group)).stdout) || undefined;
    await waitFor('the standby', 60_000, hasStandby);

    await strike(group, Number(pidFile[0]));
    await waitFor('the takeover', 60_000, async () => existsSync(join(data, 'b-is-active')) || undefined);
    const [code] = await clientExit;
    // psql exits with 2 if it loses its connection, and with 0 after a commit.
    expect({ survivor: readFileSync(join(data, 'survivor'), 'utf8'), code }).toEqual({ survivor: '', code: 2 });
  });
});
