/** Bugs in continuous backups. */
import type { Bug } from '../bug.ts';

export const backup: readonly Bug[] = [
  {
    id: 'recorder-mixes-histories',
    violates: 'safety',
    fault: 'After a reconnect, the recorder appends the changes of a restored cluster to the old series.',
    file: 'packages/backup/src/continuous/continuity.ts',
    from: "return (await matchesCluster(options, at)) ? undefined : 'replaced';",
    to: 'return undefined;',
  },
  {
    id: 'recorder-appends-after-torn-tail',
    like: 'etcd 15069',
    violates: 'safety',
    fault: 'After a crash, the recorder appends behind a torn frame, so the later changes cannot be restored.',
    file: 'packages/backup/src/continuous/recorder.ts',
    from: 'appendTo: end.unreadableBytes > 0 ? undefined : file,',
    to: 'appendTo: file,',
  },
  {
    id: 'recorder-drops-ttls',
    violates: 'safety',
    fault: 'The recorder writes changes without the TTLs of their leases, so restored keys expire early.',
    file: 'packages/backup/src/continuous/series-recorder.ts',
    from: 'await this.#append(this.#position.take(events), ttls);',
    to: 'await this.#append(this.#position.take(events), new Map());',
  },
  {
    id: 'recorder-misses-role-changes',
    violates: 'safety',
    fault: 'The recorder never notices changed users or roles, so a restore has those of the full backup.',
    file: 'packages/backup/src/continuous/access-recorder.ts',
    from: 'if (current.version !== newest.version) {',
    to: 'if (current.version === undefined) {',
  },
];
