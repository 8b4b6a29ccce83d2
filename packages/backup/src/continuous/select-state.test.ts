import { describe, expect, test } from 'vitest';
import { TestBackup, writeFile } from '../testing/test-backup.ts';
import { listSeries, timeText } from './catalog.ts';
import { frameSize } from './change-format.ts';
import { type LoggedChange, listChanges } from './change-log.ts';
import { listContents } from './contents.ts';
import { verifyBackup } from './verify.ts';

/** Puts each value into the key `k`, and runs the recorder once after each, ten seconds apart. */
async function recordValues(backup: TestBackup, ...values: string[]): Promise<TestBackup> {
  for (const value of values) {
    backup.clock.advance(10_000);
    backup.cluster.write([{ key: 'k', value }]);
    await backup.once();
  }
  return backup;
}

async function newestChangeFile({ disk }: TestBackup): Promise<{ name: string; bytes: Buffer }> {
  const { name } = (await listSeries(disk)).at(-1)!.changes.at(-1)!;
  return { name, bytes: disk.contents().get(name)! };
}

describe('after the cluster comes back empty', () => {
  async function wiped(): Promise<TestBackup> {
    const backup = await recordValues(new TestBackup(), 'one', 'two');
    backup.cluster.restore(1);
    backup.clock.advance(10_000);
    await backup.once();
    return backup;
  }

  test('the empty state is exported only on request', async () => {
    const backup = await wiped();
    await expect(backup.restored()).rejects.toThrow(
      /^the newest state has no keys; series 1 ends at revision 3 .* Use --series 1 for the earlier data, or --series 2 for the empty state$/,
    );
    expect(await backup.restored({ series: 1 })).toMatchObject({ revision: 3, kvs: [{ version: 2 }], warnings: [] });
    expect(await backup.restored({ series: 2 })).toMatchObject({ revision: 1, kvs: [], warnings: [] });
  });

  test('a state with new keys, and verify, point to the earlier series', async () => {
    const backup = await recordValues(await wiped(), 'new');
    const warning = expect.stringContaining('Use --series 1 for the earlier data');
    expect(await backup.restored()).toMatchObject({ series: 2, revision: 2, warnings: [warning] });
    expect((await verifyBackup(backup.disk)).notes).toContainEqual(warning);
  });

  test('changes are listed with their series', async () => {
    const { disk } = await recordValues(await wiped(), 'new');
    const listed: LoggedChange[] = [];
    await listChanges(disk, { series: await listSeries(disk), prefix: '' }, (changes) => listed.push(...changes));
    expect(listed).toMatchObject([
      { series: 1, revision: 3 },
      { series: 2, revision: 2 },
    ]);
  });

  test('an older series does not stand in for a newest one without a full backup', async () => {
    const backup = await wiped();
    await backup.disk.remove((await listSeries(backup.disk))[1]!.fulls[0]!.name);
    await expect(backup.restored()).rejects.toThrow('the newest series, 2, has no full backup; use --series 1');
    expect((await verifyBackup(backup.disk)).problems).toMatchObject([
      { reason: 'series 2 has no full backup, and cannot be restored' },
    ]);
  });
});

describe('the newest change file', () => {
  test('fails the export and verify with a flipped bit in any byte', async () => {
    const backup = await recordValues(new TestBackup(), 'one', 'two', 'three');
    const { name, bytes } = await newestChangeFile(backup);
    // The version is skipped, because a higher one is reported as unsupported.
    for (let at = 'quorate changes 1'.length; at < bytes.length; at++) {
      const corrupt = Buffer.from(bytes);
      corrupt[at]! ^= 1 << (at % 8);
      await writeFile(backup.disk, name, corrupt);
      await expect(backup.restored(), `byte ${at}`).rejects.toThrow(/corrupt.* use --series 1 --rev \d to accept it$/);
      expect((await verifyBackup(backup.disk)).problems, `byte ${at}`).toMatchObject([{ file: name }]);
    }
  });

  test('still provides the revisions before its corruption', async () => {
    const backup = await recordValues(new TestBackup(), 'one', 'two', 'three');
    const { disk, clock } = backup;
    const { name, bytes } = await newestChangeFile(backup);
    bytes[bytes.indexOf('three')]! ^= 1;
    await writeFile(disk, name, bytes);
    await expect(backup.restored({ timeMs: clock.wallMs() })).rejects.toThrow('use --series 1 --rev 3 to accept it');
    await expect(backup.restored({ revision: 4 })).rejects.toThrow(`${name} is corrupt at byte`);
    expect(await backup.restored({ revision: 3 })).toMatchObject({ kvs: [{ version: 2 }], warnings: [] });
    expect((await listContents(disk)).warnings).toEqual([expect.stringContaining('readable up to revision 3')]);
    const listing = listChanges(disk, { series: await listSeries(disk), prefix: '' }, () => undefined);
    await expect(listing).rejects.toThrow('changes after revision 3 are unreadable');
  });

  test('is not corrupt when a copy of it ends inside a frame, but that is a warning', async () => {
    const backup = await recordValues(new TestBackup(), 'one', 'two');
    const { name, bytes } = await newestChangeFile(backup);
    let frameEnd = bytes.indexOf('\n\n') + 2;
    for (let length = frameEnd; length < bytes.length; length++) {
      if (length > frameEnd && length === frameEnd + frameSize(bytes.subarray(frameEnd))) frameEnd = length;
      await writeFile(backup.disk, name, bytes.subarray(0, length));
      const torn = expect.stringContaining(`an incomplete write of ${length - frameEnd} bytes`);
      expect((await backup.restored()).warnings).toEqual(length === frameEnd ? [] : [torn]);
      expect((await verifyBackup(backup.disk)).problems).toEqual([]);
    }
  });
});

describe('a time', () => {
  test('in a gap between two series is rejected with both ends of the gap', async () => {
    const backup = await recordValues(new TestBackup(), 'one');
    const { cluster, clock } = backup;
    const fromMs = clock.wallMs();
    for (const value of ['two', 'three']) cluster.write([{ key: 'k', value }]);
    cluster.compact(4);
    await recordValues(backup, 'four');
    await expect(backup.restored({ timeMs: fromMs + 5_000 })).rejects.toThrow(
      `the backup has a gap from ${timeText(fromMs)} to ${timeText(clock.wallMs())}; use --series 1 --rev 2 for ` +
        'the state before it, or --series 2 --rev 5 for the state after it, instead of --time',
    );
  });

  test('at which the recorder was not running is a warning, if the cluster changed in that period', async () => {
    const backup = await recordValues(new TestBackup(), 'one');
    const { clock } = backup;
    const idleMs = clock.wallMs() + 30_000;
    clock.advance(60_000);
    await backup.once();
    const lastRunMs = clock.wallMs();
    clock.advance(60_000);
    await recordValues(backup, 'two');
    expect(await backup.restored({ timeMs: idleMs })).toMatchObject({ revision: 2, warnings: [] });
    expect(await backup.restored({ timeMs: lastRunMs + 30_000 })).toMatchObject({
      revision: 2,
      timeMs: lastRunMs,
      warnings: [expect.stringContaining(`nothing is recorded between ${timeText(lastRunMs)} and`)],
    });
  });
});

test('a truncated full backup is bypassed through the previous one, with a warning', async () => {
  const backup = await recordValues(new TestBackup({ fullEveryMs: 15_000 }), 'one', 'two', 'three', 'four');
  const [first, second] = (await listSeries(backup.disk))[0]!.fulls;
  await writeFile(backup.disk, second!.name, backup.disk.contents().get(second!.name)!.subarray(0, 5_000));
  expect(await backup.restored()).toMatchObject({
    kvs: backup.cluster.stateAt(5),
    warnings: [expect.stringMatching(`^${second!.name} does not match its SHA-256.*; using ${first!.name} instead`)],
  });
});
