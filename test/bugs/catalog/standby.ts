/** Bugs in standby groups. */
import type { Bug } from '../bug.ts';

export const standby: readonly Bug[] = [
  {
    id: 'standby-late-release-ends-successor',
    violates: 'safety',
    fault:
      'The release of a role accepts any revision from its token on, so a late release deletes the role of the successor and lets a standby start without a grace period.',
    file: 'packages/standby/src/transactions.ts',
    from: "    compare: [compare.modRevision(keys.last(slot), '=', last.token)],",
    to: "    compare: [compare.modRevision(keys.last(slot), '>', last.token - 1)],",
  },
  {
    id: 'standby-deadline-ignores-next-lease',
    violates: 'safety',
    fault:
      'During a change of the failover delay, the deadline ignores the new lease, so a partitioned holder is still running when its shorter lease expires.',
    file: 'packages/standby/src/registration.ts',
    from: '    return Math.min(this.#lease.deadlineMs, this.#nextLease?.deadlineMs ?? Number.POSITIVE_INFINITY);',
    to: '    return this.#lease.deadlineMs;',
  },
  {
    id: 'standby-heartbeat-never-recreated',
    violates: 'liveness',
    fault:
      'The heartbeat ignores a failed comparison and only renews its lease, so a member whose heartbeat key is missing stays ineligible forever.',
    file: 'packages/standby/src/heartbeat.ts',
    from: '      const { succeeded } = await kv.txn({ compare: [isThere], success: [known] }, call);\n      if (succeeded) {\n        await lease.keepAliveOnce(this.#lease, call);\n        return;\n      }\n',
    to: '      await kv.txn({ compare: [isThere], success: [known] }, call);\n      await lease.keepAliveOnce(this.#lease, call);\n      return;\n',
  },
  {
    id: 'standby-failed-undo-releases-role',
    violates: 'safety',
    fault:
      'The guard ignores the exit code of an undo command, so a host releases its role while its disk is still mounted.',
    file: 'packages/standby/src/guard/supervisor.ts',
    from: "      if (end.at === 'exit' && end.code === 0) {",
    to: "      if (end.at === 'exit') {",
  },
  {
    id: 'standby-abandoned-undo-releases-role',
    violates: 'safety',
    fault:
      'A member that has given up an undo command records a release, so its successor starts before a watchdog can reset the host.',
    file: 'packages/standby/src/runner/runner.ts',
    from: "    if (reason.why === 'blocked') this.member.setBlocked(reasonText(reason));\n",
    to: '',
  },
  {
    id: 'standby-state-file-rolled-back',
    violates: 'safety',
    fault:
      'The state file is restored at every start, so a host that could not save its last changes overwrites them with an older copy.',
    file: 'packages/standby/src/runner/state-file.ts',
    from: '    if (revision > 0 && !this.#isLocalCurrent()) {',
    to: '    if (revision > 0) {',
  },
];
