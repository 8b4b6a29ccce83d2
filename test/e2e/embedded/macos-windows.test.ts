/**
 * Exercises the macOS and Windows code paths on Linux, by faking the platform while using Linux's
 * files, sockets and lmdb.
 */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, describe, expect, test } from 'vitest';
import { freePorts } from '../../support/ports.ts';
import { KvdProcess, kvctlProgram } from '../../support/servers/kvd-process.ts';

const run = promisify(execFile);
const folder = mkdtempSync(join(tmpdir(), 'quorate-machines-'));
afterAll(() => rmSync(folder, { recursive: true }));

const quorate = fileURLToPath(new URL('../../../dist/quorate.js', import.meta.url));

/** Opens a member, tries a concurrent second open, reopens it, and prints the results. */
const embedding = `
  import { open } from ${JSON.stringify(quorate)};
  const [dataDir] = process.argv.slice(1);
  const reasonOf = (error) => error.message;
  const db = await open({ dataDir });
  await db.text.put('a', 'kept');
  const second = await open({ dataDir }).catch(reasonOf);
  const defragmented = await db.maintenance.defragment().then(() => 'done', reasonOf);
  await db.close();
  const again = await open({ dataDir });
  console.log(JSON.stringify({ second, defragmented, value: await again.text.get('a') }));
  await again.close();
`;

describe.each(['darwin', 'win32'] as const)('on %s', (system) => {
  const home = join(folder, system);
  mkdirSync(home);
  const preload = join(home, 'system.mjs');
  writeFileSync(preload, `Object.defineProperty(process, 'platform', { value: '${system}' });\n`);
  // The second environment variable makes lmdb load its Linux binary.
  const env = { NODE_OPTIONS: `--import=${preload}`, npm_config_platform: 'linux' };
  const node = (...args: string[]): ReturnType<typeof run> =>
    run(process.execPath, args, { cwd: home, env: { ...process.env, ...env } });

  test('an embedded member locks its directory, keeps its data, and reports unsupported features', async () => {
    // Too long for the address of a Unix socket inside it.
    const dataDir = join(home, 'long'.repeat(20));
    const { stdout } = await node('--input-type=module', '-e', embedding, dataDir);
    expect(JSON.parse(String(stdout))).toEqual({
      second: expect.stringContaining('in use by this process'),
      defragmented: system === 'win32' ? expect.stringContaining('save a backup and restore it') : 'done',
      value: 'kept',
    });
    expect(readdirSync(dataDir)).not.toContain('lock.tmp');
  });

  test('kvd serves kvctl, and Linux-only features report that', async () => {
    const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
    const place = { name: system, directory: join(home, 'kvd'), clientPort, peerPort };
    const kvd = new KvdProcess({ ...place, initialCluster: `${system}=http://127.0.0.1:${peerPort}`, flags: [] });
    const kvctl = (...args: string[]): ReturnType<typeof run> =>
      node(kvctlProgram, '--endpoints', kvd.endpoint, ...args);
    kvd.start({ env });
    try {
      await kvd.healthy(60_000);
      expect((await kvctl('put', 'a', 'b')).stdout).toBe('OK\n');
      await expect(kvctl('standby', 'run', 'group', '--', 'true')).rejects.toThrow('standby run needs Linux');
    } finally {
      await kvd.kill('SIGTERM');
    }
  });
});
