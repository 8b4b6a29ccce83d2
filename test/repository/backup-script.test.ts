/**
 * Tests which files deploy/backup.sh keeps and deletes, with a script in place of kvctl.
 * test/faults/nightly-backup.sh runs it with the real one.
 */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needs } from '@quorate/base/testing';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';

const script = fileURLToPath(new URL('../../deploy/backup.sh', import.meta.url));

/** The directory has space for $COPIES snapshots. A download and a trial restore each need one. */
const kvctl = `#!/bin/sh
  [ -z "$DOWN" ] || exit 1
  step() { [ "$1" != "$KILL_AT" ] || { kill -KILL $SCRIPT_PID $PPID; exit 1; }; [ "$1" != "$FAIL_AT" ] || exit 1; }
  needs_space() { [ "$(find "$BACKUPS" -type f ! -name '.*' | wc -l)" -lt "\${COPIES:-100}" ] || { echo "Error: \${FULL:-ENOSPC}" >&2; exit 1; }; }
  case "$1 $2" in
    'snapshot status') [ "$(cat "$3")" = intact ];;
    'snapshot save')
      for file; do [ "$file" != --allow-stale ] || WITH_QUORUM=; done
      eval "case $KVCTL_ENDPOINTS in \${WITH_QUORUM:-*}) ;; *) exit 5;; esac"
      needs_space
      [ ! -e "$file.part" ] && echo intact >"$file.part" && step save && mv "$file.part" "$file" &&
        echo "Snapshot saved at $file" && echo "from $KVCTL_ENDPOINTS";;
    'snapshot restore')
      needs_space
      [ ! -e "$5" ] && mkdir "$5.restoring" && step restore && mv "$5.restoring" "$5";;
    verify*) step verify;;
  esac`;

let root: string;
let backups: string;
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'kvd-backup-'));
  backups = join(root, 'my backups');
  mkdirSync(backups);
  writeFileSync(join(root, 'kvctl'), kvctl, { mode: 0o755 });
});
afterEach(() => rmSync(root, { recursive: true }));

function addSnapshots(agesInDays: readonly number[], { isCorrupt = false, directory = backups } = {}): void {
  mkdirSync(directory, { recursive: true });
  for (const days of agesInDays) {
    const path = join(directory, `kvd-${days}d.db`);
    writeFileSync(path, isCorrupt ? 'corrupt' : 'intact');
    const time = Date.now() / 1000 - days * 86_400 - 60;
    utimesSync(path, time, time);
  }
}

function backUp(settings: Record<string, string> = {}, wrapper: readonly string[] = []): SpawnSyncReturns<string> {
  const env = { PATH: `${root}:${process.env['PATH']}`, BACKUPS: backups, KVCTL_ENDPOINTS: 'a', ...settings };
  const [program, ...args] = [...wrapper, 'sh', '-c', 'SCRIPT_PID=$$ exec sh "$@"', 'sh', script, backups];
  return spawnSync(program!, args, { env, encoding: 'utf8' });
}

/** Lists the directory, with `new` for a snapshot that the script has named. */
const files = (): string[] =>
  readdirSync(backups)
    .map((name) => name.replace(/^kvd-\d{8}-\d{6}\.db$/, 'new').replace(/^kvd-(\d+d)\.db$/, '$1'))
    .sort();

describe('backup.sh', needs('date'), () => {
  test('saves from the first endpoint that can reach a quorum', () => {
    const { status, stdout } = backUp({ KVCTL_ENDPOINTS: 'a,b,c', WITH_QUORUM: 'b|c' });
    expect([status, stdout.match(/^from .*/gm)]).toEqual([0, ['from b']]);
  });

  test('fails, and deletes nothing, if no endpoint can reach a quorum', () => {
    addSnapshots([40, 50]);
    expect([backUp({ KVCTL_ENDPOINTS: 'a,b,c', WITH_QUORUM: 'none' }).status, files()]).toEqual([1, ['40d', '50d']]);
  });

  test.each(['-1', '7d', '1.5'])('rejects KEEP_DAYS=%s before it changes anything', (KEEP_DAYS) => {
    addSnapshots([40]);
    const { status, stderr } = backUp({ KEEP_DAYS });
    expect([status, stderr, files()]).toEqual([1, expect.stringMatching(/KEEP_DAYS must be/), ['40d']]);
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
      stderr: expect.stringMatching(/another backup.*kvctl backup run, use another directory/),
    });
    expect(files()).toEqual(['trial.restoring']);
  });

  test("runs under its caller's lock on the directory", needs('flock'), () => {
    expect([backUp({}, ['flock', backups]).status, files()]).toEqual([0, ['new']]);
  });

  test('deletes only its own expired snapshots, at the top level', () => {
    addSnapshots([29, 40]);
    const directories = ['kvd-directory.db', 'lost+found', 'yearly'];
    for (const name of directories) addSnapshots([400], { directory: join(backups, name) });
    writeFileSync(join(backups, 'manual.db'), '');
    for (const name of [...directories, 'manual.db']) utimesSync(join(backups, name), 0, 0);
    expect([backUp().status, files()]).toEqual([0, [...directories, '29d', 'manual.db', 'new'].sort()]);
    for (const name of directories) expect(readdirSync(join(backups, name))).toEqual(['kvd-400d.db']);
  });

  test('prints only the final path of the snapshot', () => {
    const { stdout } = backUp();
    expect(stdout.match(/(?<=^Snapshot saved at ).*/gm)).toEqual([join(backups, readdirSync(backups)[0]!)]);
  });

  test('runs on a file system that does not support flock', () => {
    writeFileSync(join(root, 'flock'), '#!/bin/sh\nexit 71', { mode: 0o755 });
    expect([backUp().status, files()]).toEqual([0, ['new']]);
  });

  test('succeeds if the backup just fits', () => {
    addSnapshots([1, 2, 3]);
    expect([backUp({ COPIES: '5' }).status, files()]).toEqual([0, ['1d', '2d', '3d', 'new']]);
  });

  test('deletes nothing after another failure, even if the volume is almost full', () => {
    addSnapshots([1, 40, 50]);
    const { status } = backUp({ COPIES: '5', FAIL_AT: 'verify' });
    expect([status, files()]).toEqual([1, ['1d', '40d', '50d', 'untested.db']]);
  });

  describe('on a full volume', () => {
    test('fails, and deletes no unexpired snapshot', () => {
      addSnapshots([1, 2, 3, 4, 5]);
      const { status, stderr } = backUp({ COPIES: '5' });
      expect([status, files()]).toEqual([1, ['1d', '2d', '3d', '4d', '5d']]);
      expect(stderr).toMatch(/does not fit.*lower KEEP_DAYS/);
    });

    test.each([
      [[1, 2, 3, 40, 50], 0, ['1d', '2d', '3d', 'new']],
      [[1, 2, 3, 4, 50], 1, ['1d', '2d', '3d', '4d', 'untested.db']],
      [[40, 50, 60, 70, 80], 0, ['new']],
    ])('deletes the expired snapshots among %j, and retries', (ages, status, kept) => {
      addSnapshots(ages);
      expect([backUp({ COPIES: '5' }).status, files()]).toEqual([status, kept]);
    });

    test.each(['EDQUOT', 'Disk quota exceeded'])('treats %s like a full volume', (FULL) => {
      addSnapshots([1, 40, 50]);
      expect([backUp({ COPIES: '3', FULL }).status, files()]).toEqual([0, ['1d', 'new']]);
    });

    test('does not mistake a symbolic link for the last good snapshot', () => {
      addSnapshots([40, 50]);
      symlinkSync(join(backups, 'kvd-50d.db'), join(backups, 'kvd-link.db'));
      expect([backUp({ COPIES: '1' }).status, files()]).toEqual([1, ['40d', 'kvd-link.db']]);
    });

    test('deletes nothing if no snapshot is intact', () => {
      addSnapshots([40, 50], { isCorrupt: true });
      expect([backUp({ COPIES: '2' }).status, files()]).toEqual([1, ['40d', '50d']]);
    });

    test('does not mistake a macOS metadata file for the newest snapshot', () => {
      addSnapshots([40, 50, 60]);
      writeFileSync(join(backups, '._kvd-1d.db'), 'intact');
      const { status } = backUp({ COPIES: '3', FAIL_AT: 'verify' });
      expect([status, files()]).toEqual([1, ['._kvd-1d.db', '40d', 'untested.db']]);
    });

    test('keeps the last tested snapshot through a long run of failures', () => {
      addSnapshots([40, 50, 60]);
      for (let run = 0; run < 4; run++) expect(backUp({ COPIES: '3', FAIL_AT: 'verify' }).status).toBe(1);
      expect(files()).toEqual(['40d', 'untested.db']);
    });

    test('keeps the newest intact snapshot if later ones are corrupt', () => {
      addSnapshots([40, 50, 60]);
      addSnapshots([1], { isCorrupt: true });
      expect([backUp({ COPIES: '4', FAIL_AT: 'verify' }).status, files()]).toEqual([1, ['1d', '40d', 'untested.db']]);
    });

    test('deletes nothing if the cluster is down', () => {
      addSnapshots([40, 50, 60]);
      expect([backUp({ COPIES: '3', DOWN: 'yes' }).status, files()]).toEqual([1, ['40d', '50d', '60d']]);
    });
  });
});
