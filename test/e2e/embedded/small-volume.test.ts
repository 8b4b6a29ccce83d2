/** Runs embedded stores on a small tmpfs, in a private mount namespace. */
import { execFile, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { optional } from '@quorate/base/testing';
import { expect, onTestFinished, test } from 'vitest';

const canMount = optional('unshare as root', spawnSync('unshare', ['--mount', 'true']).status === 0);

/** Runs each program in turn, in its own process, and returns their output. */
async function onVolume(options: object, ...programs: string[]): Promise<{ lines: string[]; stderr: string }> {
  const volume = mkdtempSync(join(tmpdir(), 'quorate-volume-'));
  onTestFinished(() => rmSync(volume, { recursive: true }));
  const prelude = `
    import fs from 'node:fs';
    import { setTimeout as sleep } from 'node:timers/promises';
    import { open } from 'quorate';
    const options = ${JSON.stringify({ ...options, dataDir: join(volume, 'data') })};
    const other = ${JSON.stringify(join(volume, 'other'))};
    const leaveFree = (bytes) =>
      fs.appendFileSync(other, Buffer.alloc(fs.statfsSync(options.dataDir).bavail * 4096 - bytes));`;
  const script = `mount -t tmpfs -o size=48m tmpfs "$0" || exit; node=$1; shift
    for program; do "$node" --input-type=module -e "$program"; done; true`;
  const args = ['--mount', 'sh', '-c', script, volume, process.execPath, ...programs.map((text) => prelude + text)];
  const { stdout, stderr } = await promisify(execFile)('unshare', args);
  return { lines: stdout.trimEnd().split('\n'), stderr };
}

test.for([{}, { shared: true, thread: true }])(
  'a store with %o outgrows its volume, is killed, and continues after a delete',
  canMount,
  async (options) => {
    const { lines, stderr } = await onVolume(
      options,
      `const db = await open(options);
      const value = 'x'.repeat(100_000);
      const results = await Promise.allSettled(Array.from({ length: 600 }, (_, i) => db.text.put('doc/' + i, value)));
      const { code, message } = results.at(-1).reason;
      console.log(code, message);
      console.log(results.filter(({ status }) => status === 'fulfilled').length);
      await new Promise((resolve) => setTimeout(resolve, 300));
      process.kill(process.pid, 'SIGKILL');`,
      `const db = await open(options);
      console.log(await db.text.deletePrefix('doc/'));
      await db.text.put('key', 'x'.repeat(200_000));
      await db.close();
      console.log('continued');`,
    );
    const [rejection, acknowledged] = lines;
    expect(lines, stderr).toEqual([rejection, acknowledged, acknowledged, 'continued']);
    expect(rejection).toMatch(/^noSpace etcdserver: mvcc: database space exceeded: the disk .* is full/);
    expect(Number(acknowledged)).toBeGreaterThan(200);
    expect(stderr).toMatch(/QuorateWarning: .*disk/);
  },
);

test.for([{}, { shared: true, thread: true }])(
  'a store with %o outlives another program that takes the last byte, and closes while the disk is full',
  canMount,
  async (options) => {
    const { lines, stderr } = await onVolume(
      options,
      `const db = await open(options);
      const acknowledged = [];
      let count = 0;
      // Resolves once a write has met the full disk, which no measurement has announced.
      const fill = async (attempts = 20) => {
        const key = () => 'doc/' + count++;
        const put = (name) => db.text.put(name, 'x'.repeat(100_000)).then(() => void acknowledged.push(name));
        while (!(await put(key()).then(() => true, () => false))) await sleep(20);
        for (;;) {
          try {
            fs.appendFileSync(other, Buffer.alloc(2 ** 20));
          } catch {
            break;
          }
        }
        let error;
        for (; error === undefined; await sleep(20))
          error = await Promise.race([put(key()).catch((reason) => reason), sleep(200)]);
        if (/resume automatically/.test(error.message)) return;
        if (attempts === 1) throw error;
        // A measurement saw the full disk first, so no further write would reach it.
        fs.rmSync(other);
        await fill(attempts - 1);
      };
      await fill();
      const { code } = await db.text.put('key', 'value').catch((error) => error);
      console.log(code, (await db.kv.get('doc/0')).kvs.length);
      fs.rmSync(other);
      await fill();
      await db.close();
      fs.rmSync(other);
      const reopened = await open(options);
      console.log((await reopened.text.getMany(acknowledged)).every(Boolean));
      await reopened.close();`,
    );
    expect(lines, stderr).toEqual(['noSpace 1', 'true']);
    expect(stderr).toContain('QuorateWarning: the disk is full, so this member rejects writes');
  },
);

test('a process takes over a shared directory once the disk has space again', canMount, async () => {
  const { lines, stderr } = await onVolume(
    { shared: true },
    `const owner = await open(options);
    const db = await open(options);
    await db.text.put('key', 'value');
    const warned = new Promise((resolve) =>
      process.on('warning', (warning) => warning.message.includes('too full to take over') && resolve()));
    leaveFree(0);
    await owner.close();
    await warned;
    fs.rmSync(other);
    console.log(await db.text.get('key'));
    await db.close();`,
  );
  expect(lines, stderr).toEqual(['value']);
});

test('an emptied store shrinks its file, although the disk has too little space for writes', canMount, async () => {
  const { lines, stderr } = await onVolume(
    {},
    `const unshrunk = { ...options, tuning: { autoDefrag: false } };
    const db = await open(unshrunk);
    await Promise.all(Array.from({ length: 210 }, (_, i) => db.text.put('doc/' + i, 'x'.repeat(100_000))));
    const { header } = await db.kv.delete('doc/', { prefix: true });
    await db.kv.compact(header.revision, { physical: true });
    await db.close();
    // A restart releases old WAL segments, which would otherwise make space for the copy.
    await (await open(unshrunk)).close();
    leaveFree(6 * 2 ** 20);`,
    `const db = await open(options);
    const isShrunk = async () => (await db.maintenance.status()).dbSize < 2 ** 20;
    for (let i = 0; i < 200 && !(await isShrunk()); i++) await new Promise((resolve) => setTimeout(resolve, 100));
    console.log(await isShrunk());
    await db.text.put('key', 'x'.repeat(200_000));
    await db.close();
    console.log('continued');`,
  );
  expect(lines, stderr).toEqual(['true', 'continued']);
});

test('a store without a logger warns of another program, and open says how much space it needs', canMount, async () => {
  const { lines, stderr } = await onVolume(
    {},
    `const db = await open(options);
    await db.text.put('key', 'value');
    const warned = new Promise((resolve) =>
      process.on('warning', (warning) => warning.message.includes('almost full') && resolve(warning)));
    leaveFree(4 * 2 ** 20);
    console.log((await warned).message);
    await db.close();
    leaveFree(0);`,
    `const { code, message, context } = await open(options).catch((error) => error);
    console.log(code, message);
    fs.truncateSync(other, fs.statSync(other).size - context.neededBytes);
    const db = await open(options);
    await db.text.put('other', 'value');
    console.log(await db.text.get('key'));
    await db.close();`,
  );
  expect(lines, stderr).toEqual([
    expect.stringContaining('the disk is almost full'),
    expect.stringMatching(/^ENOSPC .*open\(\) needs up to 16 MiB of free disk space/),
    'value',
  ]);
  expect(stderr).not.toMatch(/\d{4,} %|Bytes\W+1\b/);
});
