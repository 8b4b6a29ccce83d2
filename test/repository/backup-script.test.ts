/**
 * Tests which files deploy/backup.sh keeps and deletes, with scripts in place of kvctl and df.
 * test/faults/nightly-backup.sh runs it with the real ones.
 */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { linkSync, mkdirSync, mkdtempSync, readdirSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needs } from '@quorate/base/testing';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';

const script = fileURLToPath(new URL('../../deploy/backup.sh', import.meta.url));

/** A snapshot takes $SNAPSHOT_KIB, or 1 MiB. A trial restore takes that, plus 16 MiB. */
const kvctl = `#!/bin/sh
  [ -z "$DOWN" ] || exit 1
  step() { [ "$1" != "$KILL_AT" ] || { kill -KILL $SCRIPT_PID $PPID; exit 1; }; [ "$1" != "$FAIL_AT" ] || exit 1; }
  needs_kib() { [ "$(df | awk 'NR == 2 { print $4 }')" -ge "$1" ] || { echo 'Error: ENOSPC' >&2; exit 1; }; }
  kib=\${SNAPSHOT_KIB:-1024}
  case "$1 $2" in
    get*) eval "case $KVCTL_ENDPOINTS in \${WITH_QUORUM:-*}) ;; *) exit 1;; esac";;
    'snapshot status') [ "$(head -c 7 "$3" | tr -cd a-z)" != corrupt ];;
    'snapshot save')
      for file; do :; done
      if [ "$file" = - ]; then head -c $((kib * 1024)) /dev/zero; step count; exit; fi
      needs_kib $kib
      [ ! -e "$file.part" ] && head -c 1048576 /dev/urandom >"$file.part" && step save && mv "$file.part" "$file" &&
        echo "Snapshot saved at $file" && echo "from $KVCTL_ENDPOINTS";;
    'snapshot restore')
      needs_kib $((kib + 16384))
      [ ! -e "$5" ] && mkdir "$5.restoring" && step restore && mv "$5.restoring" "$5";;
    verify*) step verify;;
  esac`;
/** Reports $VOLUME with space for the trial's 16 MiB, and for $COPIES snapshots. Other files take $OTHER_KIB. */
const df = `#!/bin/sh
  echo header
  [ ! "$2" -ef "$VOLUME/.." ] || exec echo parent 0 0 0
  count=$(find "$VOLUME" -type f ! -name '.*' | wc -l)
  echo volume 0 $((count * 1024 + \${OTHER_KIB:-0})) $((16384 + (\${COPIES:-100} - count) * 1024 + 512))`;

let root: string;
let volume: string;
let backups: string;
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'kvd-backup-'));
  volume = join(root, 'my volume');
  backups = join(volume, 'east', 'my backups');
  mkdirSync(backups, { recursive: true });
  for (const [name, text] of Object.entries({ kvctl, df })) writeFileSync(join(root, name), text, { mode: 0o755 });
});
afterEach(() => rmSync(root, { recursive: true }));

function addSnapshots(agesInDays: readonly number[], { isCorrupt = false, directory = backups } = {}): void {
  mkdirSync(directory, { recursive: true });
  for (const days of agesInDays) {
    const path = join(directory, `kvd-${days}d.db`);
    // Random data takes its full size on a file system with compression too.
    writeFileSync(path, randomBytes(2 ** 20).fill(isCorrupt ? 'corrupt' : 'healthy', 0, 7));
    const time = Date.now() / 1000 - days * 86_400 - 60;
    utimesSync(path, time, time);
  }
}

function backUp(settings: Record<string, string> = {}, wrapper: readonly string[] = []): SpawnSyncReturns<string> {
  const env = { PATH: `${root}:${process.env['PATH']}`, VOLUME: volume, KVCTL_ENDPOINTS: 'a', ...settings };
  const [program, ...args] = [...wrapper, 'sh', '-c', 'SCRIPT_PID=$$ exec sh "$@"', 'sh', script, backups];
  return spawnSync(program!, args, { env, encoding: 'utf8' });
}

/** Lists the directory, with `new` for a snapshot that the script has named. */
const files = (): string[] =>
  readdirSync(backups)
    .map((name) => name.replace(/^kvd-\d{8}-\d{6}\.db$/, 'new').replace(/^kvd-(\d+d)\.db$/, '$1'))
    .sort();

describe('backup.sh', needs('date'), () => {
  // A real partitioned member fails a read only after a timeout.
  test.each([
    ['the first endpoint that can reach a quorum', 'b|c', 'b', /^$/],
    ['any endpoint without a quorum, and warns', 'none', 'a', /may lack/],
  ])('saves from %s', (_name, WITH_QUORUM, source, warning) => {
    const { status, stdout, stderr } = backUp({ KVCTL_ENDPOINTS: 'a,b,c', WITH_QUORUM });
    expect([status, stdout.match(/^from .*/gm), stderr]).toEqual([
      0,
      [`from ${source}`],
      expect.stringMatching(warning),
    ]);
  });

  test.each(['save', 'restore', 'verify'])('recovers from a kill during %s', (KILL_AT) => {
    addSnapshots([40]);
    expect(backUp({ KILL_AT })).toMatchObject({ signal: 'SIGKILL' });
    expect(files()).toContain('40d');
    expect(files()).not.toContain('new');
    expect([backUp().status, files()]).toEqual([0, ['new']]);
  });

  test('deletes the partial download of an earlier release', () => {
    writeFileSync(join(backups, 'kvd-20270101-030000.db.part'), '');
    expect([backUp().status, files()]).toEqual([0, ['new']]);
  });

  test.each(['restore', 'verify'])('keeps one untested snapshot, and all tested ones, while %s fails', (FAIL_AT) => {
    addSnapshots([40, 50]);
    for (let run = 0; run < 3; run++) expect(backUp({ FAIL_AT }).status).toBe(1);
    expect(backUp({ DOWN: 'yes' }).status).toBe(1);
    expect(files()).toEqual(['40d', '50d', 'untested.db']);
  });

  test('changes nothing while another backup is running', needs('flock'), () => {
    mkdirSync(join(backups, 'trial.restoring'));
    expect(backUp({}, ['flock', '--close', backups])).toMatchObject({
      status: 1,
      stderr: expect.stringMatching(/another backup/),
    });
    expect(files()).toEqual(['trial.restoring']);
  });

  test("runs under its caller's lock on the directory", needs('flock'), () => {
    expect([backUp({}, ['flock', backups]).status, files()]).toEqual([0, ['new']]);
  });

  test('does not search lost+found', () => {
    mkdirSync(join(backups, 'lost+found'));
    const path = join(backups, 'lost+found', 'kvd-old.db');
    writeFileSync(path, '');
    utimesSync(path, 0, 0);
    expect([backUp().status, readdirSync(join(backups, 'lost+found'))]).toEqual([0, ['kvd-old.db']]);
  });

  test('prints only the final path of the snapshot', () => {
    const { stdout } = backUp();
    expect(stdout.match(/(?<=^Snapshot saved at ).*/gm)).toEqual([join(backups, readdirSync(backups)[0]!)]);
  });

  test('runs on a file system that does not support flock', () => {
    writeFileSync(join(root, 'flock'), '#!/bin/sh\nexit 71', { mode: 0o755 });
    expect([backUp().status, files()]).toEqual([0, ['new']]);
  });

  test('deletes nothing early if the backup just fits', () => {
    addSnapshots([1, 2, 3]);
    expect([backUp({ COPIES: '5' }).status, files()]).toEqual([0, ['1d', '2d', '3d', 'new']]);
  });

  test('deletes nothing after another failure, even if the volume is almost full', () => {
    addSnapshots([1, 2, 3, 4, 5]);
    const { status } = backUp({ COPIES: '7', FAIL_AT: 'verify' });
    expect([status, files()]).toEqual([1, ['1d', '2d', '3d', '4d', '5d', 'untested.db']]);
  });

  describe('on a full volume', () => {
    test('deletes nothing if the store has outgrown the volume', () => {
      addSnapshots([1, 2, 3, 4, 5]);
      const { status, stderr } = backUp({ COPIES: '5', SNAPSHOT_KIB: '30000' });
      expect([status, files()]).toEqual([1, ['1d', '2d', '3d', '4d', '5d']]);
      expect(stderr).toMatch(/would not free/);
    });

    test('deletes nothing if the download that measures the snapshot fails', () => {
      addSnapshots([1, 2, 3, 4, 5]);
      const { status } = backUp({ COPIES: '5', FAIL_AT: 'count' });
      expect([status, files()]).toEqual([1, ['1d', '2d', '3d', '4d', '5d', 'untested.db']]);
    });

    test('deletes only as many of the oldest snapshots as it must, and warns', () => {
      addSnapshots([1, 2, 3, 4, 5]);
      const { status, stderr } = backUp({ COPIES: '5' });
      expect([status, files()]).toEqual([0, ['1d', '2d', '3d', 'new']]);
      expect(stderr.match(/(?<=the volume is full.*kvd-)\dd/g)).toEqual(['5d', '4d']);
    });

    test('deletes no unexpired snapshot if other files have filled it', () => {
      addSnapshots([1, 2, 3, 4, 5]);
      const { status, stderr } = backUp({ COPIES: '5', OTHER_KIB: '1024' });
      expect([status, files()]).toEqual([1, ['1d', '2d', '3d', '4d', '5d', 'untested.db']]);
      expect(stderr).toMatch(/other files have filled the volume/);
    });

    test.each(['east/other', 'west/backups', '.'])("rotates alongside another cluster's snapshots in %s", (path) => {
      const directory = join(volume, path);
      addSnapshots([1, 2, 3, 4, 5]);
      addSnapshots([6, 7, 8], { directory });
      expect([backUp({ COPIES: '8' }).status, files()]).toEqual([0, ['1d', '2d', '3d', 'new']]);
      expect(readdirSync(directory).filter((name) => name.endsWith('.db'))).toHaveLength(3);
    });

    test("does not let a large cluster's snapshots hide other files", () => {
      addSnapshots([1, 2, 3, 4, 5]);
      addSnapshots([6, 7, 8, 9, 10], { directory: join(volume, 'west') });
      writeFileSync(join(volume, 'log'), randomBytes(2 ** 20));
      const { status } = backUp({ COPIES: '11' });
      expect([status, files()]).toEqual([1, ['1d', '2d', '3d', '4d', '5d', 'untested.db']]);
    });

    test("does not mistake a shared volume's metadata for other files", () => {
      addSnapshots([1, 2, 3, 4, 5]);
      addSnapshots([6, 7, 8, 9, 10], { directory: join(volume, 'west') });
      expect([backUp({ COPIES: '10', OTHER_KIB: '1024' }).status, files()]).toEqual([0, ['1d', '2d', '3d', 'new']]);
    });

    test.each([
      'untested.db.part',
      'trial/db',
      'trial.restoring/db',
      '0001-0000000000000002-20270104T030000Z.db',
      '0001-0000000000000003-20270104T030000Z.changes',
      'full.part',
    ])('counts %s in another directory as a backup', (name) => {
      addSnapshots([1, 2, 3, 4, 5]);
      const path = join(volume, 'west', name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, randomBytes(2 ** 20));
      expect([backUp({ COPIES: '6' }).status, files()]).toEqual([0, ['1d', '2d', '3d', 'new']]);
    });

    test('deletes no unexpired snapshot if other files in its own directory have filled it', () => {
      addSnapshots([1, 2, 3, 4, 5]);
      writeFileSync(join(backups, 'log'), randomBytes(2 ** 20));
      const { status } = backUp({ COPIES: '6' });
      expect([status, files()]).toEqual([1, ['1d', '2d', '3d', '4d', '5d', 'log', 'untested.db']]);
    });

    test.each(['', '/'])('rotates alongside a manual snapshot, and keeps it, in DIRECTORY%s', (suffix) => {
      addSnapshots([1, 2, 3, 4, 5]);
      writeFileSync(join(backups, 'before-upgrade.db'), randomBytes(2 ** 20));
      utimesSync(join(backups, 'before-upgrade.db'), 0, 0);
      backups += suffix;
      expect([backUp({ COPIES: '6' }).status, files()]).toEqual([0, ['1d', '2d', '3d', 'before-upgrade.db', 'new']]);
    });

    test.each(['log', '../app.db', 'app/app.db'])('does not let manual snapshots hide %s', (name) => {
      addSnapshots([1, 2, 3, 4, 5]);
      mkdirSync(dirname(join(backups, name)), { recursive: true });
      for (const file of [name, 'a.db', 'b.db']) writeFileSync(join(backups, file), randomBytes(2 ** 20));
      const { status, stderr } = backUp({ COPIES: '8' });
      expect([status, files().filter((file) => /^\dd$/.test(file))]).toEqual([1, ['1d', '2d', '3d', '4d', '5d']]);
      expect(stderr).toMatch(/other files have filled the volume/);
    });

    test('does not take a growing database for a manual snapshot', () => {
      addSnapshots([1, 2, 3, 4, 5]);
      for (const file of ['a.db', 'b.db', 'c.db', 'd.db']) writeFileSync(join(backups, file), randomBytes(2 ** 20));
      const { status, stderr } = backUp({ COPIES: '9' });
      expect([status, files().filter((file) => /^\dd$/.test(file))]).toEqual([1, ['1d', '2d', '3d', '4d', '5d']]);
      expect(stderr).toMatch(/other files have filled the volume/);
    });

    test('counts a snapshot with two hard links once', () => {
      addSnapshots([1, 2, 3, 4, 5]);
      linkSync(join(backups, 'kvd-1d.db'), join(volume, 'kvd-weekly.db'));
      // The fake df counts the link as a file, which stands for 1 MiB of other files.
      const { status } = backUp({ COPIES: '6' });
      expect([status, files()]).toEqual([1, ['1d', '2d', '3d', '4d', '5d', 'untested.db']]);
    });

    test('does not count the snapshots on another volume', () => {
      addSnapshots([1, 2, 3, 4, 5]);
      addSnapshots([6, 7, 8], { directory: root });
      const { status } = backUp({ COPIES: '5', OTHER_KIB: '1024' });
      expect([status, files()]).toEqual([1, ['1d', '2d', '3d', '4d', '5d', 'untested.db']]);
    });

    test.each([
      [[1, 2, 3, 40, 50], 0, ['1d', '2d', '3d', 'new']],
      [[1, 2, 3, 4, 50], 1, ['1d', '2d', '3d', '4d', '50d', 'untested.db']],
      [[40, 50, 60, 70, 80], 0, ['new']],
    ])('deletes expired snapshots among %j, if that suffices despite other files', (ages, status, kept) => {
      addSnapshots(ages);
      expect([backUp({ COPIES: '5', OTHER_KIB: '100000' }).status, files()]).toEqual([status, kept]);
    });

    test('does not mistake a macOS metadata file for the newest snapshot', () => {
      addSnapshots([1, 2, 3]);
      writeFileSync(join(backups, '._kvd-1d.db'), '');
      const { status } = backUp({ COPIES: '3', FAIL_AT: 'verify' });
      expect([status, files()]).toEqual([1, ['._kvd-1d.db', '1d', 'untested.db']]);
    });

    test('keeps the last tested snapshot through a long run of failures', () => {
      addSnapshots([40, 50, 60]);
      for (let run = 0; run < 4; run++) expect(backUp({ COPIES: '3', FAIL_AT: 'verify' }).status).toBe(1);
      expect(files()).toEqual(['40d', 'untested.db']);
    });

    test('keeps the newest intact snapshot if later ones are corrupt', () => {
      addSnapshots([40]);
      addSnapshots([1, 2, 3], { isCorrupt: true });
      expect([backUp({ COPIES: '4', FAIL_AT: 'verify' }).status, files()]).toEqual([1, ['1d', '40d', 'untested.db']]);
    });

    test('deletes nothing if the cluster is down', () => {
      addSnapshots([40, 50, 60]);
      expect([backUp({ COPIES: '3', DOWN: 'yes' }).status, files()]).toEqual([1, ['40d', '50d', '60d']]);
    });

    test('deletes nothing if the backup would still not fit', () => {
      addSnapshots([40, 50]);
      expect(backUp({ COPIES: '2' })).toMatchObject({ status: 1, stderr: expect.stringMatching(/would not free/) });
      expect(files().filter((name) => name !== 'untested.db')).toEqual(['40d', '50d']);
    });
  });
});
